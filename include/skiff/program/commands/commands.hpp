// Entry points of the built-in subcommands.
#pragma once

#include <string>
#include <vector>

namespace skiff::commands {

// `skiff image import|load|pull|ls|rm|tag|prune`: calls the running node, or opens the image store
// directly if none is running.
int image_main(std::vector<std::string> args);
// `skiff server remove NAME`.
int server_remove_main(std::vector<std::string> args);
// `skiff token`.
int token_main(std::vector<std::string> args);
// `skiff user add|rm|ls`.
int user_main(std::vector<std::string> args);
// `skiff encryption status|rotate|reload`.
int encryption_main(std::vector<std::string> args);
// `skiff upgrade status|finalize`.
int upgrade_main(std::vector<std::string> args);
// `skiff completion`: prints a shell completion script.
int completion_main(std::vector<std::string> args);

}  // namespace skiff::commands

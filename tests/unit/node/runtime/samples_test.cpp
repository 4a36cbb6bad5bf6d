// A running shim may be of an earlier or a later release, so these bytes must not change.
#include "protocol.hpp"
#include "steps.hpp"
#include "support/format_samples.hpp"

namespace skiff::runtime::samples_test {

TEST_CASE("samples: the shim's messages and fields") {
  std::string headers;
  {
    using enum protocol::Type;
    for (const auto type : {hello, start, exec, signal, stop, list, remove, reopen, attach, dial,
                            shutdown, ok, failed, exited, entry}) {
      headers += protocol::Frame(type, 7, 1).finish();
    }
  }
  test::check_sample("shim-types", headers);
  using enum protocol::Tag;
  protocol::Frame frame(protocol::Type::start, 7);
  for (const auto tag : {version,       container,     exec,   directory,   log_path,
                         log_max_bytes, log_max_files, flags,  clone_flags, cgroup_directory,
                         oom_file,      pid_namespace, steps,  pid,         started_at,
                         finished_at,   exit_code,     signal, grace_ms,    oom,
                         message,       port,          state,  pause_pid}) {
    frame.put(tag, "");
  }
  const std::string bytes =
      test::check_sample("shim-fields", frame.put(protocol::Tag{999}, 258).finish());
  protocol::Message parsed;
  std::size_t used = 0;
  REQUIRE(protocol::parse(bytes, parsed, used) == protocol::Parse::message);
  CHECK(parsed.has(pause_pid));
}

TEST_CASE("samples: the steps of a launch plan") {
  using enum Step;
  StepWriter writer;
  for (const Step step : {join_cgroup,
                          unshare,
                          join_namespace,
                          propagation,
                          open_bind,
                          root_overlay,
                          root_layers,
                          root_directory,
                          pivot,
                          mount,
                          attach_bind,
                          node,
                          symlink,
                          mask,
                          read_only_path,
                          read_only_root,
                          write,
                          hostname,
                          rlimit,
                          oom_score_adj,
                          terminal,
                          umask,
                          directory,
                          credentials,
                          capabilities,
                          no_new_privileges,
                          seccomp,
                          loopback,
                          pin,
                          stdio_owner,
                          exec,
                          join_container,
                          session,
                          make_directory,
                          Step{35},  // reserved
                          create_userns,
                          open_userns,
                          map_layer,
                          map_bind,
                          join_userns,
                          attach_nested_bind}) {
    writer.begin(step);
  }
  test::check_sample("shim-steps", writer.text("text").number(258).finish().value());
}

}  // namespace skiff::runtime::samples_test

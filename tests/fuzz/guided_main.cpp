// Runs a fuzz target under libFuzzer, with coverage from GCC's -fsanitize-coverage=trace-pc.
//
//   fuzz_NAME                                   replays the seeds and the kept inputs
//   fuzz_NAME run DIRECTORY SECONDS [FLAG...]   fuzzes until coverage levels off, or for SECONDS of
//                                               CPU time; DIRECTORY is libFuzzer's corpus
//   fuzz_NAME full DIRECTORY SECONDS [FLAG...]  the same, but always for all of SECONDS
//   fuzz_NAME keep DIRECTORY                    rewrites the kept corpus from DIRECTORY
//   fuzz_NAME FILE...                           runs the target on the files
#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <fstream>

#include "corpus.hpp"
#include "fuzz.hpp"
#include "skiff/base/log.hpp"

extern "C" {
int LLVMFuzzerRunDriver(int* argc, char*** argv, int (*run)(const std::uint8_t*, std::size_t));
extern const char __executable_start[], etext[];
}

namespace {

constexpr std::size_t kMaxKeptBytes = 16 * 1024;  // per target
constexpr double kMinQuietSeconds = 5;
constexpr std::uint64_t kMinRuns = 50'000;
constexpr std::size_t kCallBytes = 4;  // no call instruction is shorter

// libFuzzer clears and reads this section for every input. A basic block gets the next counter when
// it is first reached, so there are no collisions until the counters run out.
[[gnu::section("__libfuzzer_extra_counters"), gnu::used]] std::uint8_t counters[1U << 17U];
std::uint32_t* block_numbers = nullptr;  // by code address; 0 if not reached yet
std::uint32_t blocks = 0;
bool recording = false;

double cpu_seconds() { return static_cast<double>(std::clock()) / CLOCKS_PER_SEC; }

// Returns the number of blocks that `input` is the first to reach.
std::uint32_t record(std::string_view input) {
  const std::uint32_t before = blocks;
  recording = true;
  run_input(input);
  recording = false;
  return blocks - before;
}

std::string read_file(const std::filesystem::path& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

std::vector<std::string> starting_inputs(const std::string& target) {
  std::vector<std::string> inputs(fuzz_seeds().begin(), fuzz_seeds().end());
  for (const char* directory : {"regressions", "corpus"}) {
    for (std::string& input : read_inputs(directory, target)) inputs.push_back(std::move(input));
  }
  return inputs;
}

struct Progress {
  double budget = 0;
  bool may_end_early = true;
  double last_gain = 0;
  std::uint32_t blocks_at_last_gain = 0;
  std::uint32_t seed_blocks = 0;
  std::uint64_t runs = 0;
} progress;

// Coverage has leveled off if it grew by less than 0.5% in the second half of the run.
int run_until_plateau(const std::uint8_t* data, std::size_t size) {
  const double now = progress.runs % 16 == 0 ? cpu_seconds() : 0;
  if (now > 0 && blocks > progress.blocks_at_last_gain * 1.005) {
    progress.blocks_at_last_gain = blocks;
    progress.last_gain = now;
  }
  const bool level = progress.may_end_early && progress.runs >= kMinRuns &&
                     now - progress.last_gain > std::max(progress.last_gain, kMinQuietSeconds);
  if (level || now > progress.budget) {
    fmt::print("{} blocks ({} from the seeds), {} inputs, {:.0f} s, {}\n", blocks,
               progress.seed_blocks, progress.runs, now, level ? "leveled off" : "out of time");
    std::fflush(stdout);
    std::quick_exit(0);  // libFuzzer reports exit() as a crash
  }
  ++progress.runs;
  record({reinterpret_cast<const char*>(data), size});
  return 0;
}

int fuzz(std::vector<char*> arguments) {
  const std::filesystem::path directory = arguments[2];
  std::filesystem::create_directories(directory);
  for (const std::string& input : starting_inputs(target_of(arguments[0]))) {
    const std::string name = fmt::format("kept-{:x}", std::hash<std::string>()(input));
    std::ofstream(directory / name, std::ios::binary) << input;
  }
  for (const std::string_view seed : fuzz_seeds()) record(seed);
  progress.seed_blocks = blocks;
  progress.budget = std::stod(arguments[3]);
  progress.may_end_early = arguments[1] == std::string_view("run");
  arguments.erase(arguments.begin() + 3);
  arguments.erase(arguments.begin() + 1);
  int count = static_cast<int>(arguments.size());
  arguments.push_back(nullptr);
  char** pointer = arguments.data();
  return LLVMFuzzerRunDriver(&count, &pointer, run_until_plateau);
}

// Keeps the inputs that add the most blocks per byte.
int keep(const std::string& target, const char* directory) {
  std::vector<std::string> inputs;
  for (const auto& entry : std::filesystem::directory_iterator(directory)) {
    inputs.push_back(read_file(entry.path()));
  }
  std::ranges::sort(inputs, {},
                    [](const std::string& s) { return std::pair(s.size(), std::string_view(s)); });
  for (const std::string_view seed : fuzz_seeds()) record(seed);
  std::multimap<double, std::string> by_cost;
  for (const std::string& input : inputs) {
    const double gain = record(input);
    if (gain > 0) by_cost.emplace(static_cast<double>(encode_input(input).size()) / gain, input);
  }
  std::vector<std::string> kept;
  std::size_t bytes = 0;
  for (const auto& [cost, input] : by_cost) {
    const std::size_t size = encode_input(input).size() + 1;
    if (bytes + size > kMaxKeptBytes) continue;
    bytes += size;
    kept.push_back(input);
  }
  std::ranges::sort(kept);
  write_inputs("corpus", target, kept);
  return 0;
}

}  // namespace

// libFuzzer no longer accepts trace-pc, so the linker redirects GCC's calls here.
extern "C" [[gnu::no_sanitize("address", "undefined")]] void __wrap___sanitizer_cov_trace_pc() {
  if (!recording) return;
  const auto* caller = static_cast<const char*>(__builtin_return_address(0));
  std::uint32_t& number = block_numbers[(caller - __executable_start) / kCallBytes];
  if (number == 0) number = ++blocks;
  std::uint8_t& counter = counters[number % sizeof counters];
  counter += counter != UINT8_MAX;
}

int main(int argc, char** argv) {
  const std::size_t bytes = (etext - __executable_start) / kCallBytes * sizeof *block_numbers;
  block_numbers = static_cast<std::uint32_t*>(
      ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
  const std::string target = target_of(argv[0]);
  const std::string_view command = argc > 1 ? argv[1] : "";
  const bool fuzzing = command == "run" || command == "full";
  if (fuzzing || command == "keep") skiff::log::set_sink([](std::string_view) {});
  if (fuzzing && argc >= 4) return fuzz({argv, argv + argc});
  if (command == "keep" && argc == 3) return keep(target, argv[2]);
  for (int i = 1; i < argc; ++i) record(read_file(argv[i]));
  if (argc == 1) {
    for (const std::string& input : starting_inputs(target)) record(input);
  }
  fmt::print("{} blocks\n", blocks);
  return 0;
}

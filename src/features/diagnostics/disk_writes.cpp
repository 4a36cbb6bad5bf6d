#include "disk_writes.hpp"

#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::diagnostics {
namespace {

std::string format_bytes(std::uint64_t bytes) {
  const auto n = static_cast<double>(bytes);
  if (n < 1e6) return fmt::format("{:.1f} kB", n / 1e3);
  return n < 1e9 ? fmt::format("{:.1f} MB", n / 1e6) : fmt::format("{:.1f} GB", n / 1e9);
}

// Startup writes a burst of data, so an early daily estimate would be misleading.
bool has_daily_estimate(const store::WriteSummary& writes) {
  constexpr std::uint64_t kHoursPerDay = 24;
  return writes.per_day > 0 && writes.per_day <= kHoursPerDay * writes.bytes;
}

}  // namespace

std::optional<store::WriteSummary> fetch_write_summary(const std::string& data_dir) {
  std::optional<store::WriteSummary> out;
  (void)cmdutil::run_task([&](Env env) -> Task<Result<void>> {
    SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, data_dir));
    SKIFF_CO_TRY(const auto metrics, co_await client->request({.url = "/metrics", .timeout = 5s}));
    if (metrics.status == 200) out = store::summarize_writes(metrics.body, env.clock->wall());
    co_return Result<void>();
  });
  return out;
}

api::Value describe_writes(const store::WriteSummary& writes) {
  api::Value out = api::Value::object({{"bytes", static_cast<std::int64_t>(writes.bytes)}});
  if (has_daily_estimate(writes)) out.set("bytesPerDay", static_cast<std::int64_t>(writes.per_day));
  api::Value& records = out.set("records", api::Value::object());
  for (const auto& [what, bytes] : writes.records)
    records.set(what, static_cast<std::int64_t>(bytes));
  return out;
}

void print_writes(const std::string& data_dir) {
  const auto summary = fetch_write_summary(data_dir);
  if (!summary) {
    print_out("\nNo server is running on {}, so disk write statistics are unavailable.\n",
              data_dir);
    return;
  }
  constexpr std::size_t kMaxRows = 8;
  const store::WriteSummary& writes = *summary;
  print_out("\nThe server has written {} to its database since it started",
            format_bytes(writes.bytes));
  if (has_daily_estimate(writes)) {
    print_out("; at this rate {} a day.\n", format_bytes(writes.per_day));
  } else {
    print_out(". A daily estimate is available after one hour.\n");
  }
  std::uint64_t rest = 0;
  for (std::size_t i = 0; i < writes.records.size(); ++i) {
    const auto& [what, bytes] = writes.records[i];
    if (i < kMaxRows) print_out("  {:<40} {}\n", what, format_bytes(bytes));
    if (i >= kMaxRows) rest += bytes;
  }
  if (rest > 0) print_out("  {:<40} {}\n", "other", format_bytes(rest));
}

}  // namespace skiff::diagnostics

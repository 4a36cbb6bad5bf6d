#include "state_export.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/read_limit.hpp"

namespace skiff::backup {
namespace {

constexpr std::size_t kPageItems = 500;
constexpr std::size_t kPartBytes = 256 * 1024;

std::string line_of(const store::Item& item) {
  StateKey head{item.key, item.created, item.modified};
  for (const auto& [name, value] : item.attributes) {
    head.attributes.emplace_back(name);
    head.attributes.emplace_back(value);
  }
  std::string out = api::record_json(head);
  out.pop_back();
  return fmt::format("{}{}{}}}\n", out, StateKey::kValue, item.value);
}

// Keeps only as many objects as a slow client may hold in memory. The rest are read again.
Task<Result<store::Page>> read_page(store::Store* store, store::Range range, store::Revision at) {
  if (memory_pressure() >= Pressure::critical) co_return low_memory_error();
  SKIFF_CO_TRY(store::Page page,
               co_await store->range_at(range, store::log_read_limit(kPageItems), at));
  std::size_t kept = 0;
  for (std::size_t bytes = 0; kept < page.items.size() && bytes < memory_share(Use::export_page);
       ++kept) {
    bytes += page.items[kept]->value.size();
  }
  page.more = page.more || kept < page.items.size();
  page.items.resize(kept);
  co_return page;
}

Task<Result<void>> send_part(http::Exchange* exchange, std::string* text) {
  SKIFF_CO_CHECK(co_await exchange->write({std::exchange(*text, {})}));
  co_await yield();
  co_return Result<void>();
}

}  // namespace

Task<Result<void>> stream_state(registry::Registry* registry, apiserver::RouteCall* call) {
  http::Exchange* exchange = &call->exchange();
  store::Store& store = registry->store();
  store::Revision at = store.revision();
  if (const std::string* text = call->request().query.find("revision")) {
    at = parse_integer<store::Revision>(*text).value_or(0);
    if (at < 1) {
      co_return Error{Code::bad_request, "revision: expected a revision, not \"" + *text + "\""};
    }
    if (at > store.revision()) {
      co_return bad_request(
          fmt::format("revision {} is in the future: the newest is {}", *text, store.revision()));
    }
  }
  // Read the first page before sending headers, so that an expired revision gets an error status.
  store::Range range;
  auto page = co_await read_page(&store, range, at);
  if (!page) co_return page.error();
  const StateHeader header{at, store.revision(), registry->options().service_cidr};
  http::Response head = http::Response::make(200, "application/json", {});
  head.compressible = false;
  head.body.emplace_back(api::record_json(header) + "\n");
  SKIFF_CO_CHECK(co_await call->start_stream(std::move(head)));
  StateTrailer counts;
  while (true) {
    std::string text;
    std::size_t bytes = 0;
    for (const store::ItemPtr& item : page->items) bytes += item->value.size();
    exchange->set_read_ahead(bytes);
    const bool more = page->more && !page->items.empty();
    if (more) range.begin = page->items.back()->key + '\0';
    for (store::ItemPtr& held : page->items) {
      const store::ItemPtr item = std::move(held);
      if (item->value.empty() || item->value.front() != '{') continue;
      if (registry::object_of(item)->root().empty()) {
        log::warn("backup", "skipping a corrupt record in the export", {{"key", item->key}});
        ++counts.corrupt;
        continue;
      }
      text += line_of(*item);
      ++counts.keys;
      if (text.size() >= kPartBytes) SKIFF_CO_CHECK(co_await send_part(exchange, &text));
    }
    if (!more) text += api::record_json(counts) + "\n";
    if (!text.empty()) SKIFF_CO_CHECK(co_await send_part(exchange, &text));
    if (!more) co_return Result<void>();
    page = co_await read_page(&store, range, at);
    if (!page) {
      exchange->abort();
      co_return page.error();
    }
  }
}

}  // namespace skiff::backup

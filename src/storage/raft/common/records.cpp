#include "common/records.hpp"

#include <algorithm>
#include <set>

#include "skiff/lib/http/message.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/data_keys.hpp"

namespace skiff::raft {

using store::Record;

namespace {

// The format that is written at each cluster version, from the first. All of them are read.
constexpr char kRecordsVersions[] = {2};
constexpr std::size_t kMaxServers = 64;

constexpr std::uint64_t kErase = 1;
constexpr std::uint64_t kVolatile = 2;
constexpr std::uint64_t kEncrypted = 4;
constexpr std::uint64_t kAuthor = 8;

Error damaged(std::string_view what) { return {Code::internal, std::string(what) + " is corrupt"}; }

void put_record(std::string& out, const Record& record, const store::Encryptor* encryptor) {
  const store::Item& item = *record.item;
  const bool encrypted = encryptor != nullptr && encryptor->covers(item.key);
  store::put_number(out, (record.erase ? kErase : 0U) | (record.is_volatile ? kVolatile : 0U) |
                             (encrypted ? kEncrypted : 0U) | (record.author ? kAuthor : 0U));
  store::put_bytes(out, item.key);
  store::put_signed(out, item.modified);
  store::put_signed(out, item.created);
  store::put_signed(out, record.previous);
  store::put_signed(out, record.time.time_since_epoch().count());
  if (record.author) store::put_bytes(out, *record.author);
  store::put_attributes(out, item.attributes);
  store::put_bytes(out, encrypted ? encryptor->encrypt(item.key, item.value) : item.value);
}

Result<Record> get_record(store::WireReader& in, const store::Encryptor* encryptor) {
  const std::uint64_t flags = in.number();
  auto item = std::make_shared<store::Item>();
  Record record;
  item->key = in.bytes();
  item->modified = in.signed_number();
  item->created = in.signed_number();
  record.previous = in.signed_number();
  record.time = WallTime(WallTime::duration(in.signed_number()));
  if ((flags & kAuthor) != 0) {
    record.author = std::make_shared<const std::string>(std::string(in.bytes()));
  }
  item->attributes = store::get_attributes(in);
  const std::string_view value = in.bytes();
  if (!in.ok() || flags > 15) return damaged("a record");
  if ((flags & kEncrypted) != 0) {
    if (encryptor == nullptr) {
      return Error{Code::internal, item->key + " is encrypted, and there is no key to read it"};
    }
    SKIFF_TRY(item->value, encryptor->decrypt(item->key, value));
  } else {
    item->value = value;
  }
  record.erase = (flags & kErase) != 0;
  record.is_volatile = (flags & kVolatile) != 0;
  record.item = std::move(item);
  return record;
}

}  // namespace

std::string encode_records(std::span<const Record> records, const store::Encryptor* encryptor,
                           ClusterVersion cluster_version) {
  const auto index = static_cast<std::size_t>(cluster_version - kFirstClusterVersion);
  SKIFF_ASSERT(index < std::size(kRecordsVersions), "the cluster version has no record format");
  std::string body;
  std::size_t size = 16;
  for (const Record& r : records) size += r.item->key.size() + r.item->value.size() + 160;
  body.reserve(size);
  body.push_back(kRecordsVersions[index]);
  body.append(8, '\0');  // the checksum
  store::put_number(body, records.size());
  for (const Record& record : records) put_record(body, record, encryptor);
  const std::uint64_t sum = store::checksum(std::string_view(body).substr(9));
  for (int i = 0; i < 8; ++i)
    body[1 + static_cast<std::size_t>(i)] = static_cast<char>(sum >> (8 * i));
  return body;
}

Result<std::vector<Record>> decode_records(std::string_view bytes,
                                           const store::Encryptor* encryptor) {
  if (bytes.empty()) return damaged("an entry of the log");
  if (std::ranges::count(kRecordsVersions, bytes.front()) == 0) {
    // With another code, the user would be advised to replace the data as corrupt.
    return Error{Code::method_not_allowed,
                 "an entry of the log was written by a newer skiff; install a newer skiff, because "
                 "a finalized upgrade is permanent"};
  }
  if (bytes.size() < 9) return damaged("an entry of the log");
  const std::string_view body = bytes.substr(9);
  const std::uint64_t sum = store::checksum(body);
  if (store::get_fixed(bytes.data() + 1, 8) != sum) return damaged("an entry of the log");
  store::WireReader in(body);
  std::vector<Record> out;
  const std::size_t n = in.count();
  out.reserve(n);
  for (std::size_t i = 0; i < n; ++i) {
    SKIFF_TRY(auto record, get_record(in, encryptor));
    if (record.item->modified <= 0) return damaged("a record");
    SKIFF_CHECK(store::load_data_keys(encryptor, *record.item));
    out.push_back(std::move(record));
  }
  if (!in.done()) return damaged("an entry of the log");
  return out;
}

void preload_data_keys(std::span<const Entry> entries, const store::Encryptor* encryptor) {
  const store::KeepEncrypted keep;
  for (const Entry& entry : entries) {
    if (entry.kind != Entry::Kind::records) continue;
    if (entry.data->find(store::kDataKeysKey) == std::string::npos) continue;
    const auto records = decode_records(*entry.data, &keep);
    if (!records) continue;
    // Errors are reported when the entry is decoded, unless a later version has its keys.
    for (const Record& record : *records) (void)store::load_data_keys(encryptor, *record.item);
  }
}

void put_ops(std::string& out, const std::vector<store::Op>& ops) {
  store::put_number(out, ops.size());
  for (const store::Op& op : ops) {
    store::put_number(
        out, (op.type == store::Op::Type::erase ? 1U : 0U) | (op.is_volatile ? 2U : 0U) |
                 (op.expect ? 4U : 0U) | (op.author ? 8U : 0U) |
                 (op.revision_slot != store::kNoSlot ? 16U : 0U) | (op.guards.empty() ? 0U : 32U) |
                 (op.puts.empty() ? 0U : 64U) | (op.increments.empty() ? 0U : 128U));
    store::put_bytes(out, op.key);
    if (op.expect) store::put_signed(out, *op.expect);
    if (op.author) store::put_bytes(out, *op.author);
    if (op.revision_slot != store::kNoSlot) store::put_number(out, op.revision_slot);
    store::put_attributes(out, op.attributes);
    store::put_bytes(out, op.value);
    if (!op.guards.empty()) store::put_number(out, op.guards.size());
    for (const store::Guard& guard : op.guards) {
      store::put_bytes(out, guard.range.begin);
      store::put_bytes(out, guard.range.end);
      store::put_signed(out, guard.modified);
    }
    if (!op.puts.empty()) put_ops(out, op.puts);
    if (!op.increments.empty()) store::put_number(out, op.increments.size());
    for (const store::Increment& increment : op.increments) {
      store::put_bytes(out, increment.key);
      store::put_number(out, increment.seen);
      store::put_number(out, increment.tolerance);
      store::put_number(out, increment.amount);
    }
  }
}

namespace {

// Fails on an unknown flag, which could be a condition that must not be ignored.
std::vector<store::Op> read_ops(store::WireReader& in, std::uint64_t allowed_flags) {
  std::vector<store::Op> out;
  const std::size_t n = in.count();
  for (std::size_t i = 0; i < n && in.ok(); ++i) {
    store::Op op;
    const std::uint64_t flags = in.number();
    if ((flags & ~allowed_flags) != 0) in.fail();
    op.type = (flags & 1U) != 0 ? store::Op::Type::erase : store::Op::Type::put;
    op.is_volatile = (flags & 2U) != 0;
    op.key = in.bytes();
    if ((flags & 4U) != 0) op.expect = in.signed_number();
    if ((flags & 8U) != 0) {
      op.author = std::make_shared<const std::string>(std::string(in.bytes()));
    }
    if ((flags & 16U) != 0) {
      const std::uint64_t slot = in.number();
      op.revision_slot = slot < store::kNoSlot ? static_cast<std::uint32_t>(slot) : 0;
    }
    op.attributes = store::get_attributes(in);
    op.value = in.bytes();
    if (op.revision_slot != store::kNoSlot && op.revision_slot > op.value.size()) in.fail();
    const std::size_t guards = (flags & 32U) != 0 ? in.count() : 0;
    for (std::size_t g = 0; g < guards && in.ok(); ++g) {
      store::Guard& guard = op.guards.emplace_back();
      guard.range.begin = in.bytes();
      guard.range.end = in.bytes();
      guard.modified = in.signed_number();
      if (!guard.range.end.empty() && guard.range.end <= guard.range.begin) in.fail();
    }
    if ((flags & 64U) != 0 && in.ok()) op.puts = read_ops(in, 31U);  // which do not nest
    const std::size_t increments = (flags & 128U) != 0 ? in.count() : 0;
    for (std::size_t k = 0; k < increments && in.ok(); ++k) {
      op.increments.push_back({std::string(in.bytes()), in.number(), in.number(), in.number()});
    }
    out.push_back(std::move(op));
  }
  return out;
}

}  // namespace

Result<std::vector<store::Op>> get_ops(store::WireReader& in) {
  std::vector<store::Op> out = read_ops(in, 255U);
  if (!in.ok()) return Error{Code::bad_request, "forwarded writes are corrupt"};
  return out;
}

void put_error(std::string& out, const Error& error) {
  store::put_number(out, static_cast<std::uint64_t>(error.code));
  store::put_bytes(out, error.message);
}

Error get_error(store::WireReader& in) {
  const std::uint64_t code = in.number();
  std::string message(in.bytes());
  if (code > static_cast<std::uint64_t>(Code::canceled)) return {Code::internal, message};
  return {static_cast<Code>(code), std::move(message)};
}

void put_results(std::string& out, const OpResults& results) {
  store::put_number(out, results.size());
  for (const auto& result : results) {
    store::put_number(out, result ? 1 : 0);
    if (result) {
      store::put_signed(out, *result);
    } else {
      put_error(out, result.error());
    }
  }
}

bool get_results(store::WireReader& in, OpResults& out) {
  const std::size_t n = in.count();
  for (std::size_t i = 0; i < n && in.ok(); ++i) {
    if (in.number() != 0) {
      out.emplace_back(in.signed_number());
    } else {
      out.emplace_back(get_error(in));
    }
  }
  return in.ok();
}

bool is_address(std::string_view address) {
  if (address.empty() || address.size() > 255 || address.find('\0') != address.npos) return false;
  const auto url = http::Url::parse(address);
  return url && url->target == "/" && !address.ends_with('/');
}

std::string encode_servers(const Servers& servers) {
  std::string out;
  out.push_back(1);
  store::put_fixed64(out, servers.size());
  for (const Server& s : servers) {
    store::put_fixed64(out, s.id);
    out.append(s.address);
    out.push_back('\0');
    // The core's numbers.
    out.push_back(static_cast<char>(s.role == Role::standby ? 0 : s.role == Role::voter ? 1 : 2));
  }
  while (out.size() % 8 != 0) out.push_back('\0');
  return out;
}

Result<Servers> decode_servers(std::string_view bytes) {
  const Error bad = damaged("the list of servers");
  if (bytes.size() < 9 || bytes.size() % 8 != 0 || bytes.front() != 1) return bad;
  const std::uint64_t n = store::get_fixed(bytes.data() + 1, 8);
  if (n == 0 || n > kMaxServers) return bad;
  std::string_view rest = bytes.substr(9);
  Servers out;
  std::set<Id> ids;
  std::set<std::string_view> addresses;
  for (std::uint64_t i = 0; i < n; ++i) {
    if (rest.size() < 8) return bad;
    Server s;
    s.id = store::get_fixed(rest.data(), 8);
    rest.remove_prefix(8);
    const std::size_t end = rest.find('\0');
    if (end == rest.npos || end == 0 || end > 255 || end + 1 >= rest.size()) return bad;
    const std::string_view address = rest.substr(0, end);
    const int role = rest[end + 1];
    rest.remove_prefix(end + 2);
    if (s.id == 0 || role < 0 || role > 2) return bad;
    if (!ids.insert(s.id).second || !addresses.insert(address).second) return bad;
    s.address = address;
    s.role = role == 0 ? Role::standby : role == 1 ? Role::voter : Role::spare;
    out.push_back(std::move(s));
  }
  if (rest.find_first_not_of('\0') != rest.npos) return bad;
  return out;
}

std::string_view name_of(Role role) noexcept {
  switch (role) {
    case Role::voter:
      return "voter";
    case Role::standby:
      return "standby";
    default:
      return "spare";
  }
}

Id random_id(Random& random) {
  // Positive as a signed number too, and exact as a JSON number (53 bits).
  for (;;) {
    const Id id = random.next() >> 11U;
    if (id != 0) return id;
  }
}

}  // namespace skiff::raft

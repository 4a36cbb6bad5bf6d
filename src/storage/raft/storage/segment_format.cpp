#include "storage/segment_format.hpp"

#include "skiff/storage/store/checksum.hpp"

namespace skiff::raft {
namespace {

constexpr std::string_view kSegmentMagic = "skiffrft";
constexpr std::uint32_t kSegmentFormat = 2;
constexpr std::string_view kMarkMagic = "skiffmrk";

std::size_t padded(std::size_t n) { return (n + 7) & ~std::size_t{7}; }

void put_position(std::string& out, Position position) {
  store::put_number(out, position.term);
  store::put_number(out, position.index);
}

Position get_position(store::WireReader& in) {
  const Term term = in.number();
  return {term, in.number()};
}

void put_doubt(std::string& out, const std::optional<Doubt>& doubt) {
  store::put_number(out, doubt ? 1 : 0);
  if (!doubt) return;
  store::put_number(out, doubt->term);
  put_position(out, doubt->bound);
  put_position(out, doubt->stored);
  store::put_bytes(out, doubt->servers);
}

std::optional<Doubt> get_doubt(store::WireReader& in) {
  if (in.number() == 0) return std::nullopt;
  Doubt doubt;
  doubt.term = in.number();
  doubt.bound = get_position(in);
  doubt.stored = get_position(in);
  doubt.servers = in.bytes();
  return doubt;
}

}  // namespace

std::string segment_name(std::uint64_t seq) {
  return fmt::format("{}{:016x}", kSegmentPrefix, seq);
}

std::string encode_segment_header(std::uint64_t seq, std::uint64_t previous_end) {
  std::string out(kSegmentMagic);
  store::put_fixed32(out, kSegmentFormat);
  store::put_fixed32(out, 0);
  store::put_fixed64(out, seq);
  store::put_fixed64(out, previous_end);
  store::put_fixed64(out, store::checksum(out));
  return out;
}

std::optional<std::uint64_t> decode_segment_header(std::string_view file, std::uint64_t seq) {
  if (file.size() < kSegmentHeaderBytes) return std::nullopt;
  const std::uint64_t previous_end = store::get_fixed(file.data() + 24, 8);
  if (!file.starts_with(encode_segment_header(seq, previous_end))) return std::nullopt;
  return previous_end;
}

Result<void> check_segment_format(std::string_view file, const std::string& path) {
  constexpr std::size_t kSummed = kSegmentHeaderBytes - 8;
  if (file.size() < kSegmentHeaderBytes || !file.starts_with(kSegmentMagic)) return {};
  const std::uint64_t format = store::get_fixed(file.data() + 8, 4);
  const std::uint64_t sum = store::get_fixed(file.data() + kSummed, 8);
  if (format > kSegmentFormat && sum == store::checksum(file.substr(0, kSummed)))
    return Error{Code::internal, path + " was written by a newer skiff: upgrade this server"};
  return {};
}

std::size_t record_bytes(std::size_t payload_bytes) {
  return kRecordHeaderBytes + padded(payload_bytes);
}

// Size, sequence number of its file, checksum, bytes, zeros to a multiple of 8.
std::string encode_record(std::uint64_t seq, std::string_view payload) {
  std::string out;
  out.reserve(record_bytes(payload.size()) + 64);  // with a trailer
  store::put_fixed64(out, payload.size());
  store::put_fixed64(out, seq);
  store::put_fixed64(out, store::checksum(payload, seq ^ payload.size()));
  out.append(payload);
  out.resize(record_bytes(payload.size()), '\0');
  return out;
}

bool begins_record(std::string_view bytes, std::uint64_t seq) {
  return bytes.size() >= 16 && store::get_fixed(bytes.data() + 8, 8) == seq;
}

std::optional<std::string_view> decode_record(std::string_view bytes, std::uint64_t seq) {
  if (bytes.size() < kRecordHeaderBytes || !begins_record(bytes, seq)) return std::nullopt;
  const std::uint64_t size = store::get_fixed(bytes.data(), 8);
  if (size == 0 || size > bytes.size() - kRecordHeaderBytes) return std::nullopt;
  const std::string_view payload = bytes.substr(kRecordHeaderBytes, static_cast<std::size_t>(size));
  if (store::get_fixed(bytes.data() + 16, 8) != store::checksum(payload, seq ^ size))
    return std::nullopt;
  return payload;
}

// A record with a sequence number that no segment has.
std::string encode_trailer(std::uint64_t seq, const Trailer& trailer) {
  std::string payload;
  put_position(payload, trailer.last);
  put_doubt(payload, trailer.doubt);
  return encode_record(~seq, payload);
}

std::optional<Trailer> decode_trailer(std::string_view bytes, std::uint64_t seq) {
  const auto payload = decode_record(bytes, ~seq);
  if (!payload) return std::nullopt;
  store::WireReader in(*payload);
  Trailer trailer;
  trailer.last = get_position(in);
  trailer.doubt = get_doubt(in);
  if (!in.ok()) return std::nullopt;
  return trailer;
}

std::string encode_mark(const Mark& mark) {
  std::string payload;
  store::put_number(payload, mark.end.seq);
  store::put_number(payload, mark.end.offset);
  store::put_number(payload, mark.closed ? 1 : 0);
  put_position(payload, mark.last);
  put_doubt(payload, mark.state.doubt);
  Entries::Batch rest;
  rest.state = mark.state;
  rest.snapshot = mark.snapshot;
  store::put_bytes(payload, encode_batch(rest));
  store::put_bytes(payload, mark.servers);
  return std::string(kMarkMagic) + encode_record(0, payload);
}

std::optional<Mark> decode_mark(std::string_view file) {
  if (!file.starts_with(kMarkMagic)) return std::nullopt;
  const auto payload = decode_record(file.substr(kMarkMagic.size()), 0);
  if (!payload) return std::nullopt;
  store::WireReader in(*payload);
  Mark mark;
  mark.end.seq = in.number();
  mark.end.offset = in.number();
  mark.closed = in.number() != 0;
  mark.last = get_position(in);
  std::optional<Doubt> doubt = get_doubt(in);
  const Result<Entries::Batch> rest = decode_batch(in.bytes());
  mark.servers = in.bytes();
  if (!in.ok() || !rest || !rest->state || !rest->snapshot) return std::nullopt;
  mark.state = *rest->state;
  mark.state.doubt = std::move(doubt);
  mark.snapshot = *rest->snapshot;
  return mark;
}

}  // namespace skiff::raft

#include "message.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace skiff::dns {

Result<Name> name_from_text(std::string_view text) {
  constexpr std::size_t kMaxLabel = 63, kMaxName = 255;
  if (text.ends_with('.')) text.remove_suffix(1);
  Name name;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find('.'), text.size());
    if (end == 0 || end > kMaxLabel || end + 1 == text.size()) {
      return invalid("not a domain name");
    }
    name.push_back(static_cast<char>(end));
    name.append(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  name.push_back('\0');
  if (name.size() > kMaxName) return invalid("not a domain name: too long");
  return name;
}

std::string text_of(std::string_view name) {
  std::string text;
  for (const std::string_view label : labels_of(name)) {
    for (const char c : label) {
      if (c > ' ' && c < '\x7f' && c != '.' && c != '\\') {
        text.push_back(c);
      } else {
        text += fmt::format("\\{:03}", static_cast<unsigned char>(c));
      }
    }
    text.push_back('.');
  }
  return text.empty() ? "." : text;
}

bool is_subdomain(std::string_view name, std::string_view zone) noexcept {
  while (name.size() > zone.size()) {
    name.remove_prefix(static_cast<std::size_t>(static_cast<unsigned char>(name[0])) + 1);
  }
  return iequals(name, zone);
}

std::vector<std::string_view> labels_of(std::string_view name) {
  std::vector<std::string_view> labels;
  while (name.size() > 1) {
    const auto length = static_cast<std::size_t>(static_cast<unsigned char>(name[0]));
    labels.push_back(name.substr(1, length));
    name.remove_prefix(length + 1);
  }
  return labels;
}

namespace {

const Error kMalformed{Code::bad_request, "a malformed DNS message"};

// The position of compressible names in record data (RFC 1035; RFC 3597 section 4 for later types):
// leading bytes, then names, then trailing bytes.
struct Layout {
  std::uint16_t type;
  std::size_t before, names, after;
};
constexpr Layout kLayouts[] = {
    {type::ns, 0, 1, 0},   {3, 0, 1, 0},  {4, 0, 1, 0},        {type::cname, 0, 1, 0},
    {type::soa, 0, 2, 20}, {7, 0, 1, 0},  {8, 0, 1, 0},        {9, 0, 1, 0},
    {type::ptr, 0, 1, 0},  {14, 0, 2, 0}, {type::mx, 2, 1, 0}, {17, 0, 2, 0},
    {18, 2, 1, 0},         {21, 2, 1, 0}, {26, 2, 2, 0},       {type::srv, 6, 1, 0},
    {36, 2, 1, 0},         {39, 0, 1, 0},
};

const Layout* layout_of(std::uint16_t type) {
  const auto* it = std::ranges::find_if(kLayouts, [&](const Layout& l) { return l.type == type; });
  return it == std::end(kLayouts) ? nullptr : it;
}

// Reads a packet sequentially. After the first failure, all reads fail.
class Reader {
 public:
  explicit Reader(std::string_view packet) : packet_(packet) {}

  bool good() const { return good_; }
  bool fail() { return good_ = false; }
  std::size_t at() const { return at_; }

  std::string_view bytes(std::size_t n) {
    if (!good_ || packet_.size() - at_ < n) {
      good_ = false;
      return {};
    }
    at_ += n;
    return packet_.substr(at_ - n, n);
  }
  std::uint16_t u16() {
    const std::string_view b = bytes(2);
    return good_ ? static_cast<std::uint16_t>(byte(b[0]) << 8U | byte(b[1])) : std::uint16_t{0};
  }
  std::uint32_t u32() {
    const std::uint32_t high = u16();
    return high << 16U | u16();
  }

  // Appends a name to `out`. Compression pointers must point backwards, which rules out loops.
  void name(Name& out) {
    const std::size_t begin = out.size();
    std::size_t at = at_;
    std::size_t before = at_;  // the next compression pointer must be below this
    bool jumped = false;
    for (;;) {
      if (!good_ || at >= packet_.size()) return void(fail());
      const unsigned length = byte(packet_[at]);
      if (length >= 0xc0) {
        if (at + 1 >= packet_.size()) return void(fail());
        const std::size_t target = (length & 0x3fU) << 8U | byte(packet_[at + 1]);
        if (!std::exchange(jumped, true)) at_ = at + 2;
        if (target >= before || target < kHeaderSize) return void(fail());
        at = before = target;
        continue;
      }
      if (length > 63 || packet_.size() - at < length + 1U) return void(fail());
      out.append(packet_.substr(at, length + 1U));
      if (out.size() - begin > 255) return void(fail());
      at += length + 1U;
      if (length != 0) continue;
      if (!jumped) at_ = at;
      return;
    }
  }

 private:
  static unsigned byte(char c) { return static_cast<unsigned char>(c); }
  std::string_view packet_;
  std::size_t at_ = 0;
  bool good_ = true;
};

void read_data(Reader& in, Record& record, std::size_t length) {
  const std::size_t end = in.at() + length;
  const Layout* layout = layout_of(record.type);
  if (layout == nullptr || length == 0) {
    record.data = in.bytes(length);
    return;
  }
  record.data = in.bytes(layout->before);
  for (std::size_t i = 0; i < layout->names; ++i) in.name(record.data);
  record.data += in.bytes(layout->after);
  if (in.at() != end) in.fail();
}

void read_records(Reader& in, std::size_t count, std::vector<Record>& into, Message& message) {
  for (std::size_t i = 0; i < count && in.good(); ++i) {
    Record record;
    in.name(record.name);
    record.type = in.u16();
    record.klass = in.u16();
    record.ttl = in.u32();
    const std::size_t length = in.u16();
    if (record.type == type::opt) {
      // One at most, among the additional records.
      if (&into != &message.additional || message.edns || record.name.size() != 1) in.fail();
      (void)in.bytes(length);
      const auto high = static_cast<std::uint16_t>(record.ttl >> 24U << 4U);
      message.rcode = static_cast<Rcode>(static_cast<std::uint16_t>(message.rcode) | high);
      message.edns = Edns{record.klass, static_cast<std::uint8_t>(record.ttl >> 16U),
                          (record.ttl & 0x8000U) != 0};
      continue;
    }
    if (record.ttl > 0x7fffffff) record.ttl = 0;  // RFC 2181, section 8
    read_data(in, record, length);
    into.push_back(std::move(record));
  }
}

class Writer {
 public:
  explicit Writer(std::size_t limit) : limit_(limit) { out_.reserve(512); }

  std::string& out() { return out_; }

  // The views must live as long as this.
  void name(std::string_view name) {
    while (name.size() > 1) {
      const auto known =
          std::ranges::find_if(names_, [&](const auto& n) { return n.first == name; });
      if (known != names_.end()) {
        append_u16(out_, static_cast<std::uint16_t>(0xc000U | known->second));
        return;
      }
      if (out_.size() < 0x4000 && names_.size() < kMaxCompressedNames) {
        names_.emplace_back(name, static_cast<std::uint16_t>(out_.size()));
      }
      const auto length = static_cast<std::size_t>(static_cast<unsigned char>(name[0])) + 1;
      out_.append(name.substr(0, length));
      name.remove_prefix(length);
    }
    out_.push_back('\0');
  }

  // Writes the records that fit and returns their number.
  std::uint16_t records(const std::vector<Record>& records) {
    std::uint16_t written = 0;
    for (const Record& r : records) {
      const std::size_t before = out_.size();
      record(r);
      if (out_.size() > limit_) {
        out_.resize(before);
        full_ = true;
      }
      if (full_) break;
      ++written;
    }
    return written;
  }
  bool full() const { return full_; }

 private:
  static constexpr std::size_t kMaxCompressedNames =
      64;  // compression targets, searched for each name

  void record(const Record& r) {
    name(r.name);
    append_u16(out_, r.type);
    append_u16(out_, r.klass);
    append_u32(out_, r.ttl);
    const std::size_t length_at = out_.size();
    append_u16(out_, 0);
    data(r);
    const std::size_t length = out_.size() - length_at - 2;
    out_[length_at] = static_cast<char>(length >> 8U);
    out_[length_at + 1] = static_cast<char>(length);
  }

  void data(const Record& r) {
    const Layout* layout = layout_of(r.type);
    // Only these may be compressed: receivers need not know the others (RFC 3597).
    const bool compress = layout != nullptr && r.type <= type::mx && !r.data.empty();
    if (!compress) {
      out_ += r.data;
      return;
    }
    std::string_view rest = r.data;
    out_.append(rest.substr(0, layout->before));
    rest.remove_prefix(layout->before);
    for (std::size_t i = 0; i < layout->names; ++i) {
      std::size_t end = 0;
      while (rest[end] != '\0') end += static_cast<std::size_t>(rest[end]) + 1;
      name(rest.substr(0, end + 1));
      rest.remove_prefix(end + 1);
    }
    out_.append(rest);
  }

  std::size_t limit_;
  std::string out_;
  std::vector<std::pair<std::string_view, std::uint16_t>> names_;
  bool full_ = false;
};

// The header's one-bit flags.
constexpr std::pair<bool Message::*, unsigned> kFlags[] = {{&Message::response, 0x8000},
                                                           {&Message::authoritative, 0x0400},
                                                           {&Message::truncated, 0x0200},
                                                           {&Message::recursion_desired, 0x0100},
                                                           {&Message::recursion_available, 0x0080},
                                                           {&Message::authentic_data, 0x0020},
                                                           {&Message::checking_disabled, 0x0010}};

std::uint16_t flags_of(const Message& m, bool truncated) {
  unsigned flags = (static_cast<unsigned>(m.rcode) & 0xfU) | (m.opcode & 0xfU) << 11U;
  for (const auto& [flag, bit] : kFlags) {
    if (flag == &Message::truncated ? truncated : m.*flag) flags |= bit;
  }
  return static_cast<std::uint16_t>(flags);
}

void append_edns(std::string& out, const Message& m) {
  out.push_back('\0');
  append_u16(out, type::opt);
  append_u16(out, m.edns->payload);
  const auto rcode = static_cast<std::uint32_t>(m.rcode) >> 4U;
  append_u32(out, rcode << 24U | std::uint32_t{m.edns->version} << 16U |
                      (m.edns->dnssec_ok ? 0x8000U : 0U));
  append_u16(out, 0);
}

constexpr std::size_t kEdnsSize = 11;

}  // namespace

void append_u16(std::string& to, std::uint16_t v) {
  to.push_back(static_cast<char>(v >> 8U));
  to.push_back(static_cast<char>(v));
}

void append_u32(std::string& to, std::uint32_t v) {
  append_u16(to, static_cast<std::uint16_t>(v >> 16U));
  append_u16(to, static_cast<std::uint16_t>(v));
}

Result<Message> parse_message(std::string_view packet) {
  Reader in(packet);
  Message m;
  m.id = in.u16();
  const std::uint16_t flags = in.u16();
  for (const auto& [flag, bit] : kFlags) m.*flag = (flags & bit) != 0;
  m.opcode = static_cast<std::uint8_t>(flags >> 11U & 0xfU);
  m.rcode = static_cast<Rcode>(flags & 0xfU);
  const std::size_t questions = in.u16();
  const std::size_t answers = in.u16();
  const std::size_t authorities = in.u16();
  const std::size_t additional = in.u16();
  if (!in.good() || questions != 1) return kMalformed;
  in.name(m.question.name);
  m.question.type = in.u16();
  m.question.klass = in.u16();
  read_records(in, answers, m.answer, m);
  read_records(in, authorities, m.authority, m);
  read_records(in, additional, m.additional, m);
  if (!in.good()) return kMalformed;
  return m;
}

std::string encode(const Message& m, std::size_t limit) {
  Writer w(std::min(limit, kMaxMessage) - (m.edns ? kEdnsSize : 0));
  std::string& out = w.out();
  out.append(kHeaderSize, '\0');
  w.name(m.question.name);
  append_u16(out, m.question.type);
  append_u16(out, m.question.klass);
  const std::uint16_t answers = w.records(m.answer);
  const std::uint16_t authorities = w.full() ? std::uint16_t{0} : w.records(m.authority);
  const bool truncated = m.truncated || w.full();
  // Omitting additional records does not set the TC flag (RFC 2181 section 9).
  std::uint16_t additional = w.full() ? std::uint16_t{0} : w.records(m.additional);
  if (m.edns) {
    append_edns(out, m);
    ++additional;
  }
  std::string header;
  append_u16(header, m.id);
  append_u16(header, flags_of(m, truncated));
  for (const std::uint16_t n : {std::uint16_t{1}, answers, authorities, additional}) {
    append_u16(header, n);
  }
  out.replace(0, kHeaderSize, header);
  return std::move(out);
}

}  // namespace skiff::dns

// Tests Raft log storage: formats, torn writes and corruption.
#include <unistd.h>
#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "frames.hpp"
#include "posts.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "storage/segments.hpp"

namespace entries_test {

using namespace skiff;
using namespace skiff::raft;
namespace fs = std::filesystem;

namespace {

struct Directory {
  fs::path path = fs::temp_directory_path() / ("skiff-raft-" + std::to_string(::getpid()));
  Directory() {
    fs::remove_all(path);
    fs::create_directories(path);
  }
  ~Directory() { fs::remove_all(path); }
  std::unique_ptr<Segments> open(std::size_t bytes = 4096) const {
    EntriesOptions options;
    options.directory = path.string();
    options.segment_bytes = bytes;
    auto opened = Segments::open(options, {});
    REQUIRE(opened.has_value());
    return std::move(*opened);
  }
  std::vector<fs::path> files() const {
    std::vector<fs::path> out;
    for (const auto& entry : fs::directory_iterator(path)) {
      if (entry.path().filename().string().starts_with("entries-")) out.push_back(entry.path());
    }
    std::sort(out.begin(), out.end());
    return out;
  }
};

Entry entry(Term term, std::string bytes) {
  Entry e;
  e.term = term;
  e.data = std::make_shared<const std::string>(std::move(bytes));
  return e;
}

Entries::Batch begin() {
  Entries::Batch batch;
  HardState state;
  state.term = 1;
  state.self = 7;
  state.cluster = 9;
  batch.state = state;
  SnapshotMetadata mark;
  mark.index = 2;
  mark.term = 1;
  mark.servers = encode_servers({{7, "https://a:1", Role::voter}});
  mark.servers_index = 2;
  batch.snapshot = mark;
  batch.restart = true;
  return batch;
}

Entries::Batch one(Index index, Term term, std::string bytes) {
  Entries::Batch batch;
  batch.first = index;
  batch.entries.push_back(entry(term, std::move(bytes)));
  return batch;
}

std::string file_contents(const fs::path& path) {
  std::ifstream in(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(in), {}};
}
void write_contents(const fs::path& path, std::string_view bytes) {
  std::ofstream(path, std::ios::binary).write(bytes.data(), static_cast<long>(bytes.size()));
}

}  // namespace

TEST_CASE("entries are read back across many segments", "[raft][entries]") {
  Directory dir;
  {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
    for (Index i = 3; i < 203; ++i) {
      REQUIRE(segments->write(one(i, 1, std::string(100, 'a'))).has_value());
    }
    // The last ten are replaced by another leader's.
    REQUIRE(segments->write(one(193, 2, "b")).has_value());
    auto second = Segments::open({dir.path.string(), 4096}, {});
    REQUIRE_FALSE(second.has_value());
    CHECK(second.error().code == Code::conflict);
  }
  {
    auto segments = dir.open();
    auto loaded = segments->load();
    REQUIRE(loaded.has_value());
    CHECK(loaded->state.cluster == 9);
    CHECK(loaded->first == 3);
    REQUIRE(loaded->entries.size() == 191);
    CHECK(loaded->entries.back().term == 2);
    CHECK(*loaded->entries.back().data == "b");
    CHECK(dir.files().size() > 3);
    Entries::Batch forget;
    SnapshotMetadata mark = loaded->snapshot;
    mark.index = 190;
    forget.snapshot = mark;
    forget.retain_from = 180;
    REQUIRE(segments->write(forget).has_value());
    CHECK(dir.files().size() <= 2);
  }
  auto loaded = dir.open()->load();
  REQUIRE(loaded.has_value());
  CHECK(loaded->first == 180);
  CHECK(loaded->entries.size() == 14);
  CHECK(loaded->snapshot.index == 190);
}

TEST_CASE("entries may have replaced those of a deleted segment", "[raft][entries]") {
  Directory dir;
  Index last = 2;
  {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
    while (dir.files().size() < 2) {
      ++last;
      REQUIRE(segments->write(one(last, 1, std::string(100, 'a'))).has_value());
    }
    for (Index i = last - 2; i <= last; ++i) REQUIRE(segments->write(one(i, 2, "b")).has_value());
    Entries::Batch compaction;
    compaction.snapshot = begin().snapshot;
    compaction.snapshot->index = compaction.retain_from = last;
    compaction.snapshot->term = 2;
    REQUIRE(segments->write(compaction).has_value());
    REQUIRE(dir.files().size() == 1);
  }
  const auto loaded = dir.open()->load();
  REQUIRE(loaded.has_value());
  CHECK(loaded->first == last);
  REQUIRE(loaded->entries.size() == 1);
  CHECK(loaded->entries.front().term == 2);
}

TEST_CASE("any truncation of the last write loses only that write", "[raft][entries]") {
  Directory dir;
  std::string mark;
  {
    auto segments = dir.open(64U << 10U);
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
    for (Index i = 3; i < 13; ++i) REQUIRE(segments->write(one(i, 1, "x")).has_value());
    mark = file_contents(dir.path / "mark");
    REQUIRE(segments->write(one(13, 1, std::string(333, 'y'))).has_value());
  }
  const fs::path file = dir.files().back();
  const std::string whole = file_contents(file);
  const std::size_t end = whole.rfind("yyy") + 3;
  for (std::size_t cut = end - 340; cut < end; cut += 7) {
    std::string torn = whole;
    std::fill(torn.begin() + static_cast<long>(cut), torn.end(), '\0');
    write_contents(file, torn);
    write_contents(dir.path / "mark", mark);
    auto segments = dir.open(64U << 10U);
    auto loaded = segments->load();
    REQUIRE(loaded.has_value());
    REQUIRE(loaded->entries.size() == 10);
    CHECK(loaded->damage == "");
    CHECK((loaded->state.doubt.value().bound == Position{1, kUnknown}));
    REQUIRE(segments->write(one(13, 2, "again")).has_value());
    segments.reset();
    auto after = dir.open(64U << 10U)->load();
    REQUIRE(after.has_value());
    REQUIRE(after->entries.size() == 11);
    CHECK(*after->entries.back().data == "again");
    CHECK(after->state.doubt == loaded->state.doubt);
  }
}

TEST_CASE("corruption in the middle of the log is reported", "[raft][entries]") {
  Directory dir;
  {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
    for (Index i = 3; i < 103; ++i) {
      REQUIRE(segments->write(one(i, 1, std::string(100, 'a'))).has_value());
    }
  }
  const auto files = dir.files();
  REQUIRE(files.size() >= 3);
  SECTION("a byte of an old entry") {
    std::string bytes = file_contents(files[1]);
    bytes[1000] ^= 1;
    write_contents(files[1], bytes);
  }
  SECTION("a byte of the newest file, not at its end") {
    std::string bytes = file_contents(files.back());
    bytes[60] ^= 1;
    write_contents(files.back(), bytes);
  }
  SECTION("a missing file") { fs::remove(files[1]); }
  SECTION("the oldest file is missing") { fs::remove(files.front()); }
  SECTION("the newest file is missing") { fs::remove(files.back()); }
  SECTION("the newest file is empty") { write_contents(files.back(), ""); }
  auto segments = dir.open();
  const Entries::Loaded loaded = segments->load().value();
  CHECK(loaded.damage != "");
  CHECK((loaded.state.doubt.value().stored == Position{1, 102}));
  CHECK((loaded.state.doubt.value().bound >= Position{1, 102}));
  CHECK(loaded.state.cluster == 9);
  CHECK_FALSE(segments->write(begin()).has_value());
  REQUIRE(segments->rewrite(loaded).has_value());
  segments.reset();
  const Entries::Loaded again = dir.open()->load().value();
  CHECK(again.damage == "");
  CHECK(again.state == loaded.state);
  CHECK(again.entries.size() == loaded.entries.size());
}

TEST_CASE("no damaged byte loses an entry or a vote without a doubt", "[raft][entries]") {
  Directory dir;
  HardState voted = *begin().state;
  voted.term = voted.vote = 5;
  {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
    for (Index i = 3; i < 13; ++i)
      REQUIRE(segments->write(one(i, 1, std::string(500, 'a'))).has_value());
    Entries::Batch vote;
    vote.state = voted;
    REQUIRE(segments->write(vote).has_value());
  }
  auto files = dir.files();
  files.push_back(dir.path / "mark");
  const EntriesOptions options{dir.path.string(), 4096, true};
  for (const fs::path& file : files) {
    const std::string intact = file_contents(file);
    for (std::size_t at = 0; at <= intact.find_last_not_of('\0'); at += at < 64 ? 1 : 37) {
      const std::string flipped = std::string(intact).replace(at, 1, 1, intact[at] ^ 1);
      const std::string cut = intact.substr(0, at);
      for (const std::string& bytes : {flipped, cut, cut + std::string(intact.size() - at, 0)}) {
        CAPTURE(file, at, bytes.size());
        write_contents(file, bytes);
        Entries::Loaded loaded = read_stored_log(options).value().loaded;
        const std::optional<Doubt> doubt = std::exchange(loaded.state.doubt, std::nullopt);
        REQUIRE(loaded.state == voted);
        if (loaded.entries.size() == 10) continue;
        REQUIRE((doubt && doubt->bound >= Position{1, 12} && doubt->stored == Position{1, 12}));
      }
    }
    write_contents(file, intact);
  }
}

TEST_CASE("a log that release 0.1.0 has written or continued is not in doubt", "[raft][entries]") {
  Directory dir;
  std::string closed_mark;
  for (const Index index : {3U, 4U}) {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    if (index == 3) REQUIRE(segments->write(begin()).has_value());
    REQUIRE(segments->write(one(index, 1, "last one")).has_value());
    REQUIRE(segments->close().has_value());
    if (index == 3) closed_mark = file_contents(dir.path / "mark");
  }
  std::string bytes = file_contents(dir.files().back());
  const auto trailer = static_cast<long>((bytes.rfind("last one") + 8 + 7) / 8 * 8);
  std::fill(bytes.begin() + trailer, bytes.end(), '\0');
  write_contents(dir.files().back(), bytes);
  SECTION("written") { fs::remove(dir.path / "mark"); }
  SECTION("continued") { write_contents(dir.path / "mark", closed_mark); }
  const Entries::Loaded loaded = dir.open()->load().value();
  CHECK(loaded.entries.size() == 2);
  CHECK(loaded.damage == "");
  CHECK_FALSE(loaded.state.doubt.has_value());
  // The earlier mark does not tell where such a log ended.
  for (const std::size_t at : {bytes.find("last one"), bytes.rfind("last one")}) {
    write_contents(dir.files().back(), std::string(bytes).replace(at, 1, "L"));
    CHECK((dir.open()->load().value().state.doubt.value().bound >= Position{1, 4}));
  }
}

TEST_CASE("a new log whose first write is torn is not in doubt", "[raft][entries]") {
  Directory dir;
  REQUIRE(dir.open()->write(begin()).has_value());
  std::string bytes = file_contents(dir.files().back());
  write_contents(dir.files().back(), bytes.erase(bytes.find("https")));
  write_contents(dir.path / "mark", encode_mark({}));
  const Entries::Loaded loaded = dir.open()->load().value();
  CHECK(loaded.damage == "");
  CHECK(loaded.state == HardState());
}

TEST_CASE("a newer format is distinguished from corruption", "[raft][entries]") {
  Directory dir;
  {
    auto segments = dir.open();
    REQUIRE(segments->load().has_value());
    REQUIRE(segments->write(begin()).has_value());
  }
  std::string bytes = file_contents(dir.files().front());
  bytes[8] = 3;
  write_contents(dir.files().front(), bytes);
  CHECK(dir.open()->load().value().damage.find("header") != std::string::npos);
  std::string header = bytes.substr(0, 32);
  store::put_fixed64(header, store::checksum(header));
  write_contents(dir.files().front(), bytes.replace(0, header.size(), header));
  const auto loaded = dir.open()->load();
  REQUIRE_FALSE(loaded.has_value());
  CHECK(loaded.error().message.find("newer skiff") != std::string::npos);
}

TEST_CASE("records, members and frames round-trip, and corruption is detected", "[raft][codec]") {
  auto item = std::make_shared<store::Item>();
  item->key = "/registry/pods/a";
  item->value = std::string("\0v", 2);
  item->modified = 12;
  item->created = 3;
  item->attributes = {{"spec.nodeName", "n"}};
  store::Record record;
  record.item = item;
  record.previous = 11;
  record.is_volatile = true;
  record.time = WallTime(WallTime::duration(-5));
  record.author = std::make_shared<const std::string>("me");
  const std::string bytes = encode_records({&record, 1}, nullptr);
  const auto back = decode_records(bytes, nullptr);
  REQUIRE(back.has_value());
  REQUIRE(back->size() == 1);
  CHECK(back->front().item->value == item->value);
  CHECK(back->front().item->attributes == item->attributes);
  CHECK(back->front().time == record.time);
  CHECK(*back->front().author == "me");
  CHECK(back->front().is_volatile);
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    std::string bad = bytes;
    bad[i] = static_cast<char>(bad[i] ^ 0x10);
    CHECK_FALSE(decode_records(bad, nullptr).has_value());
  }
  const Servers servers{{1, "https://a:1", Role::voter}, {2, "https://b:1", Role::standby}};
  CHECK((*decode_servers(encode_servers(servers)) == servers));
  CHECK_FALSE(
      decode_servers(encode_servers({{1, "x", Role::voter}, {1, "y", Role::voter}})).has_value());
  CHECK_FALSE(
      decode_servers(encode_servers({{1, "x", Role::voter}, {2, "x", Role::voter}})).has_value());
  FrameHeader header;
  header.from = 1;
  header.to = 2;
  header.address = "https://a:1";
  const std::string frame = make_frame(header, "payload");
  CHECK(parse_frame(frame)->payload == "payload");
  for (std::size_t i = 0; i < frame.size(); ++i) {
    std::string bad = frame;
    bad[i] = static_cast<char>(bad[i] ^ 0x20);
    CHECK_FALSE(parse_frame(bad).has_value());
    CHECK_FALSE(parse_frame(std::string_view(frame).substr(0, i)).has_value());
  }
}

TEST_CASE("large frames are split", "[raft][codec]") {
  Reassembler reassembler;
  const std::string frame(1000, 'f');
  Fragment fragment;
  fragment.id = 4;
  fragment.count = 4;
  std::optional<std::string> whole;
  for (fragment.number = 0; fragment.number < 4; ++fragment.number) {
    fragment.bytes = std::string_view(frame).substr(fragment.number * 250, 250);
    const std::string body = encode_fragment(fragment);
    const auto post = decode_post(body);
    REQUIRE(post.has_value());
    auto added = reassembler.add("a", *post->fragment, 2000);
    REQUIRE(added.has_value());
    whole = *added;
  }
  CHECK(whole.value_or("") == frame);
  fragment.number = 2;
  CHECK_FALSE(reassembler.add("a", fragment, 2000)->has_value());
  fragment.number = 0;
  CHECK_FALSE(reassembler.add("a", fragment, 100).has_value());
  CHECK_FALSE(decode_post("").has_value());
  CHECK_FALSE(decode_post("\x01\xff\xff\xff\xff").has_value());
  CHECK_FALSE(decode_post("\x03xxxx").has_value());
}

}  // namespace entries_test

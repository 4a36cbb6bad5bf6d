#include "userspace/frontend_filter.hpp"

namespace skiff::proxy {
namespace {

constexpr std::uint32_t kAccept = 0xffff'ffff, kDrop = 0;  // bytes of the packet to keep
constexpr std::uint32_t kSourceV4 = 12, kSourceV6 = 8;     // in the IP header
constexpr std::uint32_t kLoopback = 1;                     // lo is always the first link

sock_filter load(std::uint32_t at) { return BPF_STMT(BPF_LD | BPF_W | BPF_ABS, at); }

std::uint32_t word_at(const netlink::Bytes& bytes, std::size_t at) {
  std::uint32_t word = 0;
  for (std::size_t i = 0; i < 4; ++i) word = word << 8U | bytes[at + i];
  return word;
}

// Appends code that skips the next `skip` instructions if the source is in the range.
void skip_if_source_in(std::vector<sock_filter>& out, const Prefix& range, std::uint32_t skip) {
  const netlink::Bytes mask = range.mask();
  const auto address = range.address.view();
  const netlink::Bytes bytes(address.begin(), address.end());
  const std::uint32_t source = range.address.v6 ? kSourceV6 : kSourceV4;
  std::vector<std::size_t> misses;
  for (std::uint32_t at = 0; at < mask.size(); at += 4) {
    const std::uint32_t bits = word_at(mask, at);
    if (bits == 0) break;
    out.push_back(load(static_cast<std::uint32_t>(SKF_NET_OFF) + source + at));
    out.push_back(BPF_STMT(BPF_ALU | BPF_AND | BPF_K, bits));
    misses.push_back(out.size());
    out.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, word_at(bytes, at) & bits, 0, 0));
  }
  out.push_back(BPF_STMT(BPF_JMP | BPF_JA, skip));
  for (const std::size_t miss : misses) {
    out[miss].jf = static_cast<std::uint8_t>(out.size() - miss - 1);
  }
}

// Drops packets whose source is outside `ranges`.
void require_source(std::vector<sock_filter>& out, const std::vector<Prefix>& ranges, bool v6) {
  std::vector<sock_filter> rest{BPF_STMT(BPF_RET | BPF_K, kDrop)};
  // Build backwards, so that jump offsets are known.
  for (auto range = ranges.rbegin(); range != ranges.rend(); ++range) {
    if (range->address.v6 != v6) continue;
    std::vector<sock_filter> one;
    skip_if_source_in(one, *range, static_cast<std::uint32_t>(rest.size()));
    one.insert(one.end(), rest.begin(), rest.end());
    rest = std::move(one);
  }
  out.insert(out.end(), rest.begin(), rest.end());
}

}  // namespace

std::vector<sock_filter> frontend_filter(const Frontend& frontend, bool v6,
                                         const LocalSources& local_sources) {
  const sock_filter accept = BPF_STMT(BPF_RET | BPF_K, kAccept);
  const sock_filter drop = BPF_STMT(BPF_RET | BPF_K, kDrop);
  if (frontend.inside.targets.empty() && frontend.outside.targets.empty()) return {drop};
  const bool local_only = frontend.outside.targets.empty();
  if (!frontend.sources && !local_only) return {};

  std::vector<sock_filter> out;
  out.push_back(load(static_cast<std::uint32_t>(SKF_AD_OFF + SKF_AD_IFINDEX)));
  out.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, kLoopback, 0, 1));
  out.push_back(accept);
  if (const Prefix* node = local_sources.node.of(v6)) {
    skip_if_source_in(out, *node, 1);
    out.push_back(BPF_STMT(BPF_JMP | BPF_JA, 1));
    out.push_back(accept);
  }
  if (frontend.sources) require_source(out, *frontend.sources, v6);
  if (local_only) {
    const Prefix* cluster = local_sources.cluster.of(v6);
    require_source(out, cluster != nullptr ? std::vector{*cluster} : std::vector<Prefix>(), v6);
  }
  out.push_back(accept);
  return out;
}

}  // namespace skiff::proxy

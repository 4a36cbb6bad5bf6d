#include "addresses.hpp"

#include <boost/asio/ip/address_v4.hpp>

#include "skiff/lib/base/result.hpp"

namespace skiff::simulated {
namespace {

constexpr std::uint32_t kFirst = 0xf0000000U;
constexpr std::size_t kCount = 0x0fffffffU;  // the last one is broadcast

}  // namespace

std::string Addresses::take() {
  for (std::size_t tried = 0; tried < kCount; ++tried) {
    const std::size_t at = next_;
    next_ = next_ + 1 < kCount ? next_ + 1 : 1;
    if (at < used_.size() && used_[at]) continue;
    if (at >= used_.size()) used_.resize(at + 1 + at / 2);
    used_[at] = true;
    return boost::asio::ip::address_v4(kFirst + static_cast<std::uint32_t>(at)).to_string();
  }
  SKIFF_ENSURE(false, "the IP range for simulated pods is exhausted");
  return {};
}

void Addresses::set(std::string_view address, bool used) {
  boost::system::error_code error;
  const auto parsed = boost::asio::ip::make_address_v4(address, error);
  if (error || parsed.to_uint() < kFirst) return;
  const std::size_t at = parsed.to_uint() - kFirst;
  if (at >= used_.size()) {
    if (!used) return;
    used_.resize(at + 1 + at / 2);
  }
  used_[at] = used;
}

}  // namespace skiff::simulated

// fmt, compiled once: Debian has no static archive of it.
// skiff formats nothing by locale. Without this, fmt links std::locale into the shim program.
#define FMT_STATIC_THOUSANDS_SEPARATOR ','
#include <fmt/format.h>
// Clang 22 rejects the FMT_STRING of Debian 13's fmt 10. Only fmt's own messages use it.
#undef FMT_STRING
#define FMT_STRING(text) ::fmt::runtime(text)
#include <fmt/format-inl.h>

FMT_BEGIN_NAMESPACE
namespace detail {
template FMT_API auto dragonbox::to_decimal(float x) noexcept -> dragonbox::decimal_fp<float>;
template FMT_API auto dragonbox::to_decimal(double x) noexcept -> dragonbox::decimal_fp<double>;
template FMT_API auto thousands_sep_impl(locale_ref) -> thousands_sep_result<char>;
template FMT_API auto decimal_point_impl(locale_ref) -> char;
template FMT_API void buffer<char>::append(const char*, const char*);
#if FMT_VERSION < 120000
template FMT_API void vformat_to(buffer<char>&, string_view, format_args, locale_ref);
#endif
}  // namespace detail
FMT_END_NAMESPACE

// The annotations that decide where a request goes, and how it and its response are changed.
#include "nginx/reader.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress::nginx {
namespace {

std::optional<Redirect> read_redirect(Reader& in) {
  const auto read = [&](const std::string& name, std::uint32_t status) {
    return Redirect{in.url_template(name),
                    static_cast<int>(in.number(name + "-code", status, 300, 308))};
  };
  if (in.has("temporal-redirect")) return read("temporal-redirect", 302);
  if (in.has("permanent-redirect")) return read("permanent-redirect", 301);
  return std::nullopt;
}

// "SCHEME://HOST[:PORT]", where HOST may start with "*.".
bool is_origin(std::string_view origin) {
  const std::size_t scheme_end = origin.find("://");
  if (scheme_end == origin.npos) return origin == "*" || origin == "null";
  std::string_view host = origin.substr(scheme_end + 3);
  if (host.starts_with("*.")) host.remove_prefix(2);
  return is_word(origin.substr(0, scheme_end), "+-.") && !host.empty() && is_word(host, "-._:[]");
}

std::optional<Cors> read_cors(Reader& in) {
  if (!in.flag("enable-cors")) return std::nullopt;
  Cors out;
  for (const std::string& origin : in.list("cors-allow-origin", "*")) {
    out.origins.push_back(lower(trim(origin, "/")));
    if (!is_origin(out.origins.back())) {
      in.reject("cors-allow-origin", "must be * or a list of origins such as https://example.com");
    }
  }
  out.methods = in.word("cors-allow-methods", ", *", "GET, PUT, POST, DELETE, PATCH, OPTIONS");
  out.headers = in.word("cors-allow-headers", ", *-_",
                        "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,"
                        "Cache-Control,Content-Type,Range,Authorization");
  out.expose_headers = in.word("cors-expose-headers", ", *-_");
  out.credentials = in.flag("cors-allow-credentials", true);
  out.max_age = in.number("cors-max-age", 20 * 24 * 3600);
  return out;
}

std::optional<Affinity> read_affinity(Reader& in) {
  if (in.choice("affinity", "cookie").empty()) return std::nullopt;
  // Sessions are never rebalanced, so "balanced" is reported as ignored.
  if (in.peek("affinity-mode") != "balanced") in.choice("affinity-mode", "persistent balanced");
  Affinity out;
  out.cookie = in.word("session-cookie-name", "-_.", "INGRESSCOOKIE");
  out.path = in.word("session-cookie-path", "/-_.~%");
  out.domain = in.word("session-cookie-domain", "-.");
  out.same_site = in.choice("session-cookie-samesite", "None Lax Strict");
  out.secure = in.flag("session-cookie-secure");
  out.max_age = in.number("session-cookie-max-age", in.number("session-cookie-expires", 0));
  return out;
}

// A value with variables is left unread, and so is reported as ignored.
std::string read_constant(Reader& in, std::string_view name) {
  return in.peek(name).find('$') == std::string_view::npos ? in.text(name) : "";
}

Backend read_backend(Reader& in) {
  Backend out;
  const std::string protocol = in.choice("backend-protocol", "HTTP HTTPS GRPC GRPCS");
  out.tls = protocol.ends_with('S');
  out.http2 = protocol.starts_with("GRPC");
  out.secret = in.secret("proxy-ssl-secret");
  out.verify = in.choice("proxy-ssl-verify", "on off") == "on";
  if (out.verify && !in.has("proxy-ssl-secret")) {
    in.reject("proxy-ssl-verify", "requires proxy-ssl-secret");
  }
  out.server_name = in.word("proxy-ssl-name", "-._");
  // SNI is always sent, so "off" is reported as ignored.
  if (in.peek("proxy-ssl-server-name") != "off") in.choice("proxy-ssl-server-name", "on off");
  out.host = read_constant(in, "upstream-vhost");
  out.forwarded_prefix = read_constant(in, "x-forwarded-prefix");
  out.connect_timeout = in.seconds("proxy-connect-timeout");
  out.read_timeout = in.seconds("proxy-read-timeout");
  out.send_timeout = in.seconds("proxy-send-timeout");
  return out;
}

}  // namespace

void read_routing(Reader& in, Annotations& out) {
  out.ssl_redirect = in.flag("ssl-redirect", true);
  out.force_ssl_redirect = in.flag("force-ssl-redirect");
  out.www_redirect = in.flag("from-to-www-redirect");
  out.redirect = read_redirect(in);
  out.app_root = in.url_template("app-root");
  if (!out.app_root.empty() && !out.app_root.starts_with('/')) {
    in.reject("app-root", "must start with /");
  }
  out.use_regex = in.flag("use-regex");
  out.rewrite_target = in.url_template("rewrite-target");
  out.cors = read_cors(in);
  out.affinity = read_affinity(in);
  out.backend = read_backend(in);
}

std::optional<Canary> read_canary(Reader& in) {
  // An Ingress with an invalid value must not compete with the main one.
  if (!in.flag("canary", in.has("canary"))) return std::nullopt;
  Canary out;
  out.header = in.word("canary-by-header", "-_");
  out.header_value = in.text("canary-by-header-value");
  if (out.header_value.empty()) out.header_pattern = in.pattern("canary-by-header-pattern");
  out.cookie = in.word("canary-by-cookie", "-_.");
  out.total = in.number("canary-weight-total", out.total, 1);
  out.weight = in.number("canary-weight", 0, 0, out.total);
  out.sticky = in.choice("affinity-canary-behavior", "sticky legacy") != "legacy";
  return out;
}

}  // namespace skiff::ingress::nginx

#include "k3s_directory.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "volumes.hpp"

namespace skiff::migrate {
namespace {

namespace fs = std::filesystem;

// Sets `ec` if the directory cannot be read to its end.
std::vector<fs::path> entries_of(const fs::path& directory, std::error_code& ec) {
  std::vector<fs::path> out;
  for (fs::directory_iterator it(directory, ec), end; !ec && it != end; it.increment(ec)) {
    out.push_back(it->path());
  }
  return out;
}

template <class Parse>
Result<std::string> read_checked(const std::string& path, Parse parse) {
  SKIFF_TRY(std::string text, files::read(path));
  if (const auto parsed = parse(text); !parsed) return annotate(parsed.error(), path);
  return text;
}

std::optional<WallTime> modified_at(const std::string& path) {
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0) return std::nullopt;
  return WallTime(std::chrono::seconds(status.st_mtime));
}

}  // namespace

std::optional<WallTime> last_write(const std::string& path) {
  return std::max(modified_at(path), modified_at(path + "-wal"));
}

std::optional<WallTime> K3sDirectory::last_start() const {
  return std::max(modified_at(path_ + "/server/token"),
                  modified_at(path_ + "/agent/client-kubelet.crt"));
}

Result<K3sDirectory> K3sDirectory::open(const std::string& path) {
  std::error_code ec;
  K3sDirectory out(fs::canonical(path, ec).string());
  // k3s' directories are readable only by root.
  for (const char* part : {"server", "agent"}) {
    if (!ec && out.has(part)) entries_of(out.path_ + "/" + part, ec);
  }
  if (ec) return errno_error(ec.value(), "failed to read the k3s data directory " + path);
  if (out.is_server() || out.has("agent")) return out;
  return bad_request(path + " is not the data directory of a k3s server or agent; set --from");
}

bool K3sDirectory::has(const std::string& relative_path) const {
  return ::access((path_ + "/" + relative_path).c_str(), F_OK) == 0;
}

std::string K3sDirectory::find_process_using() const {
  std::error_code ec;  // processes end meanwhile
  for (const fs::path& process : entries_of("/proc", ec)) {
    const auto pid = parse_integer(process.filename().string());
    if (!pid || *pid == ::getpid()) continue;
    std::vector<fs::path> links = entries_of(process / "fd", ec);
    links.push_back(process / "exe");
    for (const fs::path& link : links) {
      if (!fs::read_symlink(link, ec).string().starts_with(path_ + "/")) continue;
      return fmt::format("{} ({})", *pid, trim(files::read_or_empty(process / "comm")));
    }
  }
  return "";
}

std::string K3sDirectory::node_name() const {
  constexpr std::string_view kPrefix = "system:node:";
  const Result<std::string> pem = files::read(path_ + "/agent/client-kubelet.crt");
  const auto certificate = pem ? pki::Certificate::from_pem(*pem) : pem.error();
  const std::string user = certificate ? certificate->subject().common_name : "";
  return user.starts_with(kPrefix) ? user.substr(kPrefix.size()) : "";
}

Result<std::map<std::string, std::string>> K3sDirectory::read_keys() const {
  const std::string tls = path_ + "/server/tls/";
  std::map<std::string, std::string> out;
  SKIFF_TRY(out["ca.crt"], read_checked(tls + "server-ca.crt", pki::Certificate::all_from_pem));
  SKIFF_TRY(out["ca.key"], read_checked(tls + "server-ca.key", [&](const std::string& key) {
              return pki::CertificateAuthority::load({out["ca.crt"], key});
            }));
  // Only the CA itself: trusting its issuers would let all their certificates log in.
  SKIFF_TRY(const std::string clients,
            read_checked(tls + "client-ca.crt", pki::Certificate::from_pem));
  out["ca-trust.crt"] = pki::Certificate::from_pem(clients)->to_pem();
  // service.key holds all keys whose tokens are accepted, the one that signs first.
  SKIFF_TRY(const std::string keys, read_checked(tls + "service.key", pki::PrivateKey::from_pem));
  out["service-account.key"] = pki::PrivateKey::from_pem(keys)->to_pem();
  const auto accepted = pki::PublicKey::all_from_pem(keys);
  if (!accepted) return annotate(accepted.error(), tls + "service.key");
  for (const pki::PublicKey& key : std::span(*accepted).subspan(1)) {
    out["service-account-trust.pem"] += key.to_pem();
  }
  return out;
}

Result<std::map<std::string, std::string>> K3sDirectory::read_node_keys() const {
  std::map<std::string, std::string> out;
  if (!has("agent/client-kubelet.crt")) return out;
  for (const std::string extension : {".crt", ".key"}) {
    SKIFF_TRY(out[daemon::kImportedNodePair + extension],
              files::read(path_ + "/agent/client-kubelet" + extension));
  }
  return out;
}

Result<std::map<std::string, std::string>> K3sDirectory::list_volumes() const {
  std::map<std::string, std::string> out;
  if (!has("storage")) return out;
  std::error_code ec;
  for (const fs::path& entry : entries_of(path_ + "/storage", ec)) {
    const auto volume = volume_of_directory(entry.filename().string());
    if (!volume) continue;
    // A copy of a link would lead to the original data, and a second entry could be the real one.
    if (!fs::is_directory(fs::symlink_status(entry, ec)) ||
        !out.emplace(*volume, entry.filename()).second) {
      return invalid(entry.string() + " is not the one directory of the volume " + *volume +
                     "; move it away, or replace it with the volume's data");
    }
  }
  if (ec) return errno_error(ec.value(), "failed to read " + path_ + "/storage");
  return out;
}

}  // namespace skiff::migrate

#include "file_evidence.hpp"

#include <algorithm>

#include "node_kubeconfig.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/lib/pki/integrity.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::daemon {
namespace {

using Certificates = std::vector<pki::Certificate>;

// Erased flash memory reads as 0xff, which UTF-8 does not use.
bool has_binary_bytes(std::string_view text) {
  return std::ranges::any_of(
      text, [](unsigned char c) { return c == 0xff || (c < ' ' && std::isspace(c) == 0); });
}

// Text around the blocks is a comment, and so is a block whose lines begin with #.
bool has_only_whole_blocks(std::string_view text) {
  const auto blocks = static_cast<std::ptrdiff_t>(decode_pem(text).size());
  const auto lines = split_nonempty(text, "\n");
  return std::ranges::all_of(std::array{"-----BEGIN ", "-----END "}, [&](const char* marker) {
    return std::ranges::count_if(lines, [&](auto line) { return line.starts_with(marker); }) ==
           blocks;
  });
}

void append_certificates(Certificates& out, std::string_view text) {
  for (const PemBlock& block : decode_pem(text)) {
    if (const auto parsed = pki::Certificate::from_der(block.bytes)) out.push_back(*parsed);
  }
}

// The CAs that are in the data directory, or were when their copies were made.
Certificates known_authorities(const std::string& data_dir) {
  Certificates out;
  for (const char* name : {"ca.crt", "ca-trust.crt", "front-proxy-ca.crt"}) {
    append_certificates(out, files::read_or_empty(data_dir + "/pki/" + name));
    if (const auto copy = read_copy(data_dir + "/pki/.copies/" + name))
      append_certificates(out, *copy);
  }
  return out;
}

// A signature fits only one certificate, so this needs no issuer.
bool has_signature_of_another(const pki::Certificate& certificate, std::string_view good) {
  constexpr std::size_t kShortestSignature = 32;  // it ends the DER form
  const std::string der = certificate.der();
  const std::string signature = der.substr(der.size() - std::min(der.size(), kShortestSignature));
  return std::ranges::any_of(decode_pem(good), [&](const PemBlock& block) {
    return block.bytes != der && block.bytes.ends_with(signature);
  });
}

bool fails_signature(const ProtectedFile& file, const pki::Certificate& certificate,
                     const Certificates& known) {
  const auto is_other_issuer = [&](const pki::Certificate& other) {
    return other.subject_dn() == certificate.issuer_dn() &&
           other.public_key().id() != certificate.public_key().id();
  };
  // A cross-signed certificate outlives its issuer, and can then look self-signed.
  if (file.name == "pki/ca-cross.crt" && std::ranges::none_of(known, is_other_issuer)) return false;
  return !pki::check_undamaged(certificate, known);
}

std::optional<std::string> find_pem_damage(const std::string& data_dir, const ProtectedFile& file,
                                           std::string_view text, std::string_view good) {
  const std::vector<PemBlock> blocks = decode_pem(text);
  const bool may_be_empty = file.if_missing == ProtectedFile::IfMissing::accept;
  if (has_binary_bytes(text) || !has_only_whole_blocks(text) || (blocks.empty() && !may_be_empty))
    return "was malformed";
  const bool is_encrypted = text.find("\nProc-Type:") != std::string_view::npos;
  if (!is_encrypted && std::ranges::any_of(blocks, pki::is_damaged_block))
    return "had a key or a certificate that fails its own check";
  Certificates own;
  append_certificates(own, text);
  if (own.empty()) return std::nullopt;
  Certificates known = known_authorities(data_dir);
  known.insert(known.end(), own.begin(), own.end());
  for (const pki::Certificate& certificate : own) {
    if (has_signature_of_another(certificate, good) || fails_signature(file, certificate, known))
      return "had a certificate that does not match its signature";
  }
  return std::nullopt;
}

std::optional<std::string> find_kubeconfig_damage(const std::string& data_dir,
                                                  const ProtectedFile& file, std::string_view text,
                                                  std::string_view good) {
  const api::Value config = parse_node_kubeconfig(text);
  if (config.is_null()) return "was malformed";
  const std::vector<std::string> proved = own_credentials(parse_node_kubeconfig(good));
  std::string proved_pem;
  for (const std::string& encoded : proved) {
    if (const Result<std::string> decoded = base64_decode(encoded)) proved_pem += *decoded;
  }
  for (const std::string& encoded : own_credentials(config)) {
    if (contains(proved, encoded)) continue;
    const Result<std::string> decoded = base64_decode(encoded);
    if (!decoded || find_pem_damage(data_dir, file, *decoded, proved_pem))
      return "had unreadable credentials";
  }
  return std::nullopt;
}

// A cluster never changes its ID, and the CA's key shows that it is the same cluster.
std::optional<std::string> find_cluster_id_damage(const std::string& data_dir,
                                                  std::string_view text, std::string_view good) {
  const std::string_view id = trim(text);
  if (id.size() != 64 || id.find_first_not_of("0123456789abcdef") != std::string_view::npos)
    return "was malformed";
  if (good.empty() || id == trim(good)) return std::nullopt;
  const auto of_ca = pki::authority_id(files::read_or_empty(data_dir + "/pki/ca.crt"));
  const auto proved_key = read_copy(data_dir + "/pki/.copies/ca.key");
  if ((of_ca && *of_ca == id) || !proved_key ||
      *proved_key != files::read_or_empty(data_dir + "/pki/ca.key"))
    return std::nullopt;
  return "had an ID that is not this cluster's";
}

bool is_expected(const std::string& data_dir, const ProtectedFile& file, std::string_view good) {
  std::string_view others = file.belongs_with;
  // Without it and the database, a directory starts a new cluster with the keys that it has.
  if (file.name == "node.json" && good.find(R"("datastore":"")") == std::string_view::npos)
    others = "state.db raft";
  // Removing the whole directory resets an agent's identity.
  if (file.name == "pki/node.crt" && !cmdutil::path_exists(data_dir + "/pki")) return false;
  return std::ranges::any_of(split_nonempty(others, " "), [&](std::string_view name) {
    return cmdutil::path_exists(fmt::format("{}/{}", data_dir, name));
  });
}

bool is_text(std::string_view text) { return !has_binary_bytes(text) && api::is_utf8(text); }

// An agent skips the lines that are not URLs, so people can comment out a server.
bool is_server_list(std::string_view text) {
  return std::ranges::any_of(split_nonempty(text, " \r\n"), [](std::string_view word) {
    return word.starts_with('#') || http::Url::parse(word).has_value();
  });
}

// "NODE CIDRS"
bool is_pod_range(std::string_view text) {
  std::string_view rest = trim(text);
  next_token(rest, ' ');
  return netlink::Ranges::parse(rest).has_value();
}

std::optional<std::string> malformed_unless(bool is_well_formed) {
  if (is_well_formed) return std::nullopt;
  return "was malformed";
}

}  // namespace

std::optional<std::string> find_damage(const std::string& data_dir, const ProtectedFile& file,
                                       std::string_view text, std::string_view good) {
  using Format = ProtectedFile::Format;
  if (text.empty()) {
    const bool ends_trust =
        file.format == Format::pem && file.if_missing == ProtectedFile::IfMissing::accept;
    if (ends_trust || good.empty()) return std::nullopt;
    return "was empty";
  }
  switch (file.format) {
    case Format::pem:
      return find_pem_damage(data_dir, file, text, good);
    case Format::kubeconfig:
      return find_kubeconfig_damage(data_dir, file, text, good);
    case Format::cluster_id:
      return find_cluster_id_damage(data_dir, text, good);
    case Format::root_keys:
      return malformed_unless(!root_key_ids(text).empty());
    case Format::servers:
      return malformed_unless(is_text(text) && is_server_list(text));
    case Format::pod_range:
      return malformed_unless(is_text(text) && is_pod_range(text));
    case Format::lines:
      return malformed_unless(is_text(text));
    case Format::record:
      if (!files::matches_checksum(text)) return "had a wrong checksum";
      [[fallthrough]];
    case Format::json:
      return malformed_unless(api::parse_json(text).has_value());
  }
  return std::nullopt;
}

std::optional<std::string> find_loss_or_damage(const std::string& data_dir,
                                               const ProtectedFile& file,
                                               const Result<std::string>& found,
                                               std::string_view good) {
  if (found) return *found == good ? std::nullopt : find_damage(data_dir, file, *found, good);
  if (found.error().code != Code::not_found) return "could not be read";
  if (is_expected(data_dir, file, good)) return "was missing";
  return std::nullopt;
}

std::vector<std::string> root_key_ids(std::string_view text) {
  const auto keys = pki::EncryptionKeys::parse(text);
  return keys ? keys->ids() : std::vector<std::string>();
}

std::optional<std::string> missing_root_key(std::string_view text,
                                            const std::vector<std::string>& ids) {
  const std::vector<std::string> present = root_key_ids(text);
  const auto found =
      std::ranges::find_if(ids, [&](const std::string& id) { return !contains(present, id); });
  return found == ids.end() ? std::nullopt : std::optional(*found);
}

bool is_proved_by_start(const std::string& data_dir, const ProtectedFile& file) {
  const std::string directory = data_dir + "/pki";
  const bool is_serving = file.name.starts_with("pki/kubelet.");
  if (!is_serving && !file.name.starts_with("pki/node.") && file.name != "pki/ca.crt") return true;
  if (!cmdutil::path_exists(directory + "/node.crt")) return true;
  const auto pair = pki::load_key_pair(directory, is_serving ? "kubelet" : "node");
  const auto own = pair ? pki::Certificate::from_pem(pair->certificate_pem) : pair.error();
  return own &&
         pki::verify_chain(pair->certificate_pem, files::read_or_empty(directory + "/ca.crt"),
                           own->not_after() - 1s);
}

}  // namespace skiff::daemon

#include "auth/certificate_plan.hpp"

#include <catch2/catch_test_macros.hpp>
#include <sstream>

namespace certificate_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

constexpr const char* kNodeUsages = "digital signature,client auth";
constexpr const char* kServeUsages = "digital signature,key encipherment,server auth";

struct Row {
  const char* signer;
  const char* requester;  // username, then groups
  const char* common_name;
  const char* usages;
  const char* names;  // DNS names and addresses
  bool may_sign;      // the signer accepts it
  bool approved;      // automatically, if the authorizer agrees
};

Value list_of(const std::string& text) {
  Value out = Value::array();
  std::istringstream in(text);
  for (std::string word; std::getline(in, word, ',');) out.push_back(word);
  return out;
}

Value request_of(const Row& row) {
  std::string requester = row.requester;
  const auto comma = std::min(requester.find(','), requester.size());
  Value spec = Value::object({{"signerName", std::string("kubernetes.io/") + row.signer}});
  spec.set("username", requester.substr(0, comma));
  spec.set("groups", list_of(comma == requester.size() ? "" : requester.substr(comma + 1)));
  spec.set("usages", list_of(row.usages));
  Value doc = Value::object();
  doc.set("spec", std::move(spec));
  return doc;
}

pki::SigningRequest content_of(const Row& row) {
  pki::SigningRequest out;
  out.subject = {row.common_name, {"system:nodes"}};
  std::istringstream in(row.names);
  for (std::string word; std::getline(in, word, ',');) {
    (std::isdigit(static_cast<unsigned char>(word[0])) != 0 ? out.ip_addresses : out.dns_names)
        .push_back(word);
  }
  return out;
}

}  // namespace

TEST_CASE("which CSRs are approved automatically") {
  constexpr const char* kClient = "kube-apiserver-client-kubelet";
  constexpr const char* kServing = "kubelet-serving";
  constexpr const char* kToken = "system:bootstrap:abcdef,system:bootstrappers";
  constexpr const char* kNode = "system:node:w,system:nodes";
  const Row rows[] = {
      {kClient, kToken, "system:node:w", kNodeUsages, "", true, true},
      {kClient, kNode, "system:node:w", kNodeUsages, "", true, true},
      {kClient, kNode, "system:node:other", kNodeUsages, "", true, true},
      {kClient, "system:node:w,developers", "system:node:w", kNodeUsages, "", true, true},
      {kClient, kToken, "system:admin", kNodeUsages, "", false, false},
      {kClient, kToken, "system:node:", kNodeUsages, "", false, false},
      {kClient, kToken, "system:node:w", kServeUsages, "", false, false},
      {kClient, kToken, "system:node:w", kNodeUsages, "kubernetes", false, false},
      {kServing, kNode, "system:node:w", kServeUsages, "w,10.0.0.2", true, true},
      {kServing, kNode, "system:node:w", kServeUsages, "kubernetes,10.0.0.2", true, false},
      {kServing, kNode, "system:node:w", kServeUsages, "w,10.43.0.1", true, false},
      {kServing, kToken, "system:node:w", kServeUsages, "w,10.0.0.2", true, false},
      {kServing, kNode, "system:node:w", kServeUsages, "", false, false},
      {"kube-apiserver-client", kNode, "anybody", kNodeUsages, "", true, false},
      {"kube-apiserver-client", kNode, "anybody", kServeUsages, "", false, false},
      {"legacy-unknown", kNode, "system:node:w", kNodeUsages, "", false, false},
  };
  for (const Row& row : rows) {
    INFO(row.signer << " " << row.requester << " " << row.common_name << " " << row.names);
    const Document<Csr> request(request_of(row));
    const pki::SigningRequest desired = content_of(row);
    const auto taken = [](const std::string& ip) { return ip == "10.43.0.1"; };
    CHECK(leaf_options_for(*request, desired).has_value() == row.may_sign);
    const std::vector<std::string> permissions = approving_subresources(*request, desired);
    CHECK((!permissions.empty() || is_own_serving_request(*request, desired, taken)) ==
          row.approved);
    const bool for_itself = request->spec().username() == desired.subject.common_name;
    if (!permissions.empty()) CHECK((permissions.front() == "selfnodeclient") == for_itself);
  }
}

TEST_CASE("a CSR is reconciled until it is decided, and signed once") {
  Document<Csr> request;
  CHECK(is_pending(*request));
  CHECK_FALSE(awaits_signature(*request));
  const auto add_condition = [&](const char* type) {
    set_condition(request.edit().status(), {type, "True", "r", "m"}, WallTime{});
  };
  add_condition("Approved");
  CHECK_FALSE(is_pending(*request));
  CHECK(awaits_signature(*request));
  request.edit().status().set_certificate("LS0=");
  CHECK_FALSE(awaits_signature(*request));
  request.edit().status().clear_certificate();
  add_condition("Denied");
  CHECK_FALSE(awaits_signature(*request));
}

TEST_CASE("a certificate has the subject, names and key usages of its request") {
  // CN=hidden, C=DE, OU=unit, O=group, UID=7, CN=ann, with an email address and a URI.
  const auto parsed = pki::SigningRequest::from_pem(R"(
-----BEGIN CERTIFICATE REQUEST-----
MIIBVTCB/QIBADBeMQ8wDQYDVQQDDAZoaWRkZW4xCzAJBgNVBAYTAkRFMQ0wCwYD
VQQLDAR1bml0MQ4wDAYDVQQKDAVncm91cDERMA8GCgmSJomT8ixkAQEMATcxDDAK
BgNVBAMMA2FubjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABOnuuQuXApcNIggq
KfIWj0raIhCsuD6sxwjq9QShm9YS633miZRJp/qGm7QHB1FBjqZqI+3F2jjBSVk8
FojJQVKgPTA7BgkqhkiG9w0BCQ4xLjAsMCoGA1UdEQQjMCGBCmFubkBhLnRlc3SG
E3NwaWZmZTovL2EudGVzdC9hbm4wCgYIKoZIzj0EAwIDRwAwRAIgRYSGRZjIZoGS
LkpWUumFhhYNUnPWYh24jwzu6+39PUgCIFVUQP5WpDGxbPLDG07yGH+PuepoZkw2
gOilHk0uZj8P
-----END CERTIFICATE REQUEST-----
)")
                          .value();
  VirtualClock clock;
  SeededRandom random(1);
  const auto authority = pki::CertificateAuthority::create(clock, random, "ca");
  const auto key = pki::PublicKey::from_pem(parsed.public_key_pem).value();
  const auto sign = [&](const char* usages) {
    const Value request = request_of({"kube-apiserver-client", "ann", "", usages, "", true, false});
    const pki::LeafOptions leaf = leaf_options_for(Csr(request), parsed).value();
    return pki::Certificate::from_pem(authority.sign(clock, random, key, leaf).value()).value();
  };
  const std::string key_usage = "\x06\x03\x55\x1d\x0f";  // the extension's OID
  const std::string only_signature = key_usage + "\x01\x01\xff\x04\x04\x03\x02\x07\x80";
  const pki::Certificate plain = sign("client auth");
  CHECK(plain.subject_dn() == "CN=ann,OU=unit,O=group,C=DE");
  CHECK(plain.der().find("ann@a.test") != std::string::npos);
  CHECK(plain.der().find("spiffe://a.test/ann") != std::string::npos);
  CHECK(plain.der().find(key_usage) == std::string::npos);
  CHECK(sign(kNodeUsages).der().find(only_signature) != std::string::npos);
}

}  // namespace certificate_plan_test

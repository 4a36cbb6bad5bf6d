// Runs the requests and expected responses in a file of testdata:
//
//   > POST /api/v1/namespaces/default/configmaps
//   . Header: value                         request header
//   {"metadata":{"name":"a"}}               body (one line or several)
//   < 201                                   status
//   metadata.name = "a"                     JSON value at a path
//   metadata.uid -> uid                     remembered: later lines may say $uid
//   message ~ some words                    the text contains
//   metadata.foo absent
//   items # 3                               number of elements
//
// `@ user` before a request sends it as that user; `+ 30s` advances time.
#pragma once

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cluster.hpp"

namespace skiff::test {

inline std::string trim_line(const std::string& text) {
  const auto begin = text.find_first_not_of(" \t");
  if (begin == std::string::npos) return {};
  return text.substr(begin, text.find_last_not_of(" \t\r") - begin + 1);
}

// metadata.annotations["a.b/c"], items[0].spec
inline const api::Value& at_path(const api::Value& root, std::string_view path) {
  static const api::Value none;
  const api::Value* current = &root;
  while (!path.empty() && current) {
    if (path.front() == '.') path.remove_prefix(1);
    if (path.starts_with("[\"")) {
      const auto end = path.find("\"]");
      current = current->find(path.substr(2, end - 2));
      path.remove_prefix(end + 2);
    } else if (path.front() == '[') {
      const auto end = path.find(']');
      const std::size_t index = std::stoul(std::string(path.substr(1, end - 1)));
      current = index < current->size() ? &current->items()[index] : nullptr;
      path.remove_prefix(end + 1);
    } else {
      const auto end = path.find_first_of(".[");
      current = current->find(path.substr(0, end));
      path.remove_prefix(end == std::string_view::npos ? path.size() : end);
    }
  }
  return current ? *current : none;
}

class Script {
 public:
  explicit Script(const std::filesystem::path& file, Extend extend = nullptr)
      : cluster_({}, extend), in_(file) {}

  void run() {
    for (std::string line; next(line);) {
      INFO("line " << line_ << ": " << line);
      if (line.starts_with("> ")) {
        request(trim_line(line.substr(2)));
      } else if (line.starts_with("@ ")) {
        user_ = trim_line(line.substr(2));
        if (user_ == "nobody") user_.clear();
      } else if (line.starts_with("+ ")) {
        cluster_.advance(std::chrono::seconds(std::stol(line.substr(2))));
      } else {
        FAIL("unknown line");
      }
    }
  }

 private:
  bool next(std::string& line) {
    if (!lookahead_.empty()) {
      line = std::move(lookahead_);
      lookahead_.clear();
      return true;
    }
    while (std::getline(in_, line)) {
      ++line_;
      line = substitute(trim_line(line));
      if (!line.empty() && line[0] != '#') return true;
    }
    return false;
  }
  std::string substitute(std::string line) const {
    for (const auto& [name, value] : variables_) {
      for (auto at = line.find("$" + name); at != std::string::npos; at = line.find("$" + name)) {
        line.replace(at, name.size() + 1, value);
      }
    }
    return line;
  }

  void request(const std::string& text) {
    Call call;
    const auto space = text.find(' ');
    call.method = text.substr(0, space);
    call.target = trim_line(text.substr(space));
    const int at = line_;
    std::string line;
    while (next(line) && !line.starts_with("< ")) {
      if (line.starts_with(". ")) {
        const auto colon = line.find(':');
        call.headers.add(trim_line(line.substr(2, colon - 2)), trim_line(line.substr(colon + 1)));
      } else {
        call.body += line + "\n";
      }
    }
    if (!call.body.empty() && !call.headers.has("Content-Type")) {
      call.headers.add("Content-Type", "application/json");
    }
    if (!call.body.empty()) call.body.pop_back();
    INFO(text << " (line " << at << ")");
    const Recorder response = cluster_.send_request(std::move(call), user_);
    INFO(response.body.substr(0, 2000));
    CHECK(response.status == std::stoi(line.substr(2)));
    const auto parsed = api::parse_json(response.body);
    const api::Value document = parsed ? *parsed : api::Value(response.body);
    while (next(line)) {
      if (std::string_view(">@+").find(line[0]) != std::string_view::npos && line[1] == ' ') {
        lookahead_ = line;
        return;
      }
      expect(document, response, line);
    }
  }

  void expect(const api::Value& document, const Recorder& response, const std::string& line) {
    INFO("line " << line_ << ": " << line);
    const auto space = line.find(' ');
    const std::string path = line.substr(0, space);
    const std::string rest = trim_line(line.substr(space));
    const api::Value header = api::Value(response.headers.get(path.substr(path.find(':') + 1)));
    const api::Value& have = path == "body"                ? body_of(response)
                             : path.starts_with("header:") ? header
                                                           : at_path(document, path);
    if (rest == "absent") {
      CHECK(have.is_null());
    } else if (rest.starts_with("= ")) {
      const auto want = api::parse_json(rest.substr(2));
      REQUIRE(want.has_value());
      INFO("have " << api::to_json(have));
      CHECK(have == *want);
    } else if (rest.starts_with("~ ")) {
      CHECK(have.as_string().find(rest.substr(2)) != std::string::npos);
    } else if (rest.starts_with("# ")) {
      CHECK(have.size() == std::stoul(rest.substr(2)));
    } else if (rest.starts_with("-> ")) {
      variables_[rest.substr(3)] = have.is_string() ? have.as_string() : api::to_json(have);
    } else {
      FAIL("unknown expectation");
    }
  }
  const api::Value& body_of(const Recorder& response) {
    body_ = api::Value(response.body);
    return body_;
  }

  Cluster cluster_;
  std::ifstream in_;
  int line_ = 0;
  std::string lookahead_;
  std::string user_ = "admin";
  std::map<std::string, std::string, std::greater<>> variables_;  // $rv2 before $rv
  api::Value body_;
};

}  // namespace skiff::test

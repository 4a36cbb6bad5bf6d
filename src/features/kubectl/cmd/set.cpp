// kubectl set image, env, resources and serviceaccount: fields of a pod template.
#include <cstdio>

#include "generate.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// Returns the path of the pod spec in an object of this kind.
std::vector<std::string> path_to_pod(const Value& object) {
  const std::string& kind = object["kind"].as_string();
  if (kind == "Pod") return {"spec"};
  if (kind == "CronJob") return {"spec", "jobTemplate", "spec", "template", "spec"};
  return {"spec", "template", "spec"};
}

const Value& pod_of(const Value& object) {
  const Value* at = &object;
  for (const std::string& name : path_to_pod(object)) at = &(*at)[name];
  return *at;
}

Value patch_of(const Value& object, Value pod) {
  Value patch = Value::object();
  Value* at = &patch;
  for (const std::string& name : path_to_pod(object)) at = &at->member(name);
  *at = std::move(pod);
  return patch;
}

// The arguments that name resources, and the NAME=VALUE (or NAME-) arguments that follow.
struct Words {
  std::vector<std::string> names;
  std::vector<std::string> changes;
};

Words parse_arguments(const std::vector<std::string>& words) {
  Words out;
  for (const std::string& word : words) {
    const bool change = word.find('=') != std::string::npos || word.ends_with('-');
    (change ? out.changes : out.names).push_back(word);
  }
  return out;
}

// A strategic patch of the containers; null when nothing would change.
Result<Value> change_images(const Value& object, const std::vector<std::string>& changes) {
  const Value& pod = pod_of(object);
  Value patch = Value::object();
  for (const std::string& change : changes) {
    const std::size_t equals = change.find('=');
    const std::string name = change.substr(0, equals);
    const std::string image = change.substr(equals + 1);
    bool found = false;
    for (const char* list : {"initContainers", "containers"}) {
      for (const Value& c : pod[list].items()) {
        if (name != "*" && c["name"].as_string() != name) continue;
        found = true;
        if (c["image"].as_string() == image) continue;
        patch.member(list).push_back(Value::object({{"name", c["name"]}, {"image", image}}));
      }
    }
    if (!found) return bad_request("unable to find container named \"" + name + "\"");
  }
  return patch;
}

bool is_chosen(const Value& container, const Request& r) {
  return r.container.empty() || r.container == "*" || container["name"].as_string() == r.container;
}

Result<Value> change_environment(const Value& object, const std::vector<std::string>& changes,
                                 const Request& r) {
  Value patch = Value::object();
  for (const Value& c : pod_of(object)["containers"].items()) {
    if (!is_chosen(c, r)) continue;
    Value env = Value::array();
    for (const std::string& change : changes) {
      const std::size_t equals = change.find('=');
      if (equals == std::string::npos) {
        const std::string name = change.substr(0, change.size() - 1);
        env.push_back(Value::object({{"$patch", "delete"}, {"name", name}}));
      } else {
        env.push_back(Value::object(
            {{"name", change.substr(0, equals)}, {"value", change.substr(equals + 1)}}));
      }
    }
    patch.member("containers")
        .push_back(Value::object({{"name", c["name"]}, {"env", std::move(env)}}));
  }
  return patch;
}

Result<Value> change_resources(const Value& object, const Request& r) {
  Value resources = Value::object();
  for (const char* what : {"limits", "requests"}) {
    const std::string& text = r.options.text(what);
    if (text.empty()) continue;
    SKIFF_TRY(Value amounts, parse_labels(text));
    resources.set(what, std::move(amounts));
  }
  if (resources.empty())
    return bad_request(
        "you must specify an update to requests or limits (in the form of --requests/--limits)");
  Value patch = Value::object();
  for (const Value& c : pod_of(object)["containers"].items()) {
    if (!is_chosen(c, r)) continue;
    patch.member("containers")
        .push_back(Value::object({{"name", c["name"]}, {"resources", resources}}));
  }
  return patch;
}

void list_environment(const Target& t) {
  for (const Value& c : pod_of(t.object->root())["containers"].items()) {
    std::printf("# %s %s, container %s\n", std::string(t.resource->kind).c_str(),
                t.ref.name.c_str(), c["name"].as_string().c_str());
    for (const Value& e : c["env"].items()) {
      std::printf("%s=%s\n", e["name"].as_string().c_str(), e["value"].as_string().c_str());
    }
  }
}

}  // namespace

Task<Result<int>> run_set(Session* s) {
  std::vector<std::string> words = s->request.words;
  if (words.empty()) co_return bad_request("expected set image|env|resources|serviceaccount");
  const std::string what = words.front();
  words.erase(words.begin());
  std::string account;
  if (what == "serviceaccount" || what == "sa") {
    if (words.size() < 2) co_return bad_request("resource and serviceaccount are required");
    account = words.back();
    words.pop_back();
  } else if (what != "image" && what != "env" && what != "resources") {
    co_return bad_request("unknown command \"" + what +
                          "\": expected image, env, resources or serviceaccount");
  }
  const Words given = parse_arguments(words);
  if (what == "image" && given.changes.empty()) {
    co_return bad_request("at least one image update is required");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, given.names));
  for (const Target& t : targets) {
    const Value& object = t.object->root();
    if (what == "env" && (s->request.options.on("list") || given.changes.empty())) {
      list_environment(t);
      continue;
    }
    Result<Value> pod = Value::object({{"serviceAccountName", account}});
    if (what == "image") pod = change_images(object, given.changes);
    if (what == "env") pod = change_environment(object, given.changes, s->request);
    if (what == "resources") pod = change_resources(object, s->request);
    if (!pod) co_return pod.error();
    if (pod->empty()) continue;  // it is so already
    const std::string done = what == "resources" ? "resource requirements updated"
                             : account.empty()   ? what + " updated"
                                                 : "serviceaccount updated";
    Value patch = patch_of(object, std::move(*pod));
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, t, api::PatchType::strategic, std::move(patch), done));
  }
  co_return 0;
}

}  // namespace skiff::kubectl

// kubectl edit. The file is deleted only once nothing in it remains to be saved.
#include <unistd.h>

#include "manifests.hpp"
#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "user_programs.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;
using api::metav1::PartialObjectMetadata;

std::string edit_header(const std::vector<std::string>& problems) {
  std::string out =
      "# Save and quit to apply your changes, or empty the file to cancel. If they are invalid,\n"
      "# the file opens again with the reasons here.\n#\n";
  for (const std::string& problem : problems) {
    for (const std::string_view line : split(problem, '\n')) out += fmt::format("# {}\n", line);
  }
  return out;
}

// Further down, a line that starts with '#' may be part of a value.
std::string without_header(std::string_view text) {
  while (text.starts_with('#')) next_token(text, '\n');
  return std::string(text);
}

class EditSession {
 public:
  EditSession(Session* session, std::string file) : session_(session), file_(std::move(file)) {}

  // `text` is the content of the file.
  Task<Result<void>> run(std::string text) {
    SKIFF_CO_TRY(originals_, parse_manifests(text));
    for (bool reopened = false;; reopened = true) {
      SKIFF_CO_TRY(const std::string edited, run_editor(text));
      if (reopened && edited == text)
        co_return bad_request("Edit cancelled, the changes are still invalid.");
      text = edited;
      problems_.clear();
      const auto documents = parse_manifests(text);
      if (!documents) {
        add_problem(documents.error());
        continue;
      }
      if (documents->empty()) co_return bad_request("Edit cancelled, the file is empty.");
      if (*documents == originals_) {
        print_err("Edit cancelled, no changes made.\n");
        co_return Result<void>();
      }
      for (const Value& document : *documents) session_->check(co_await save(document));
      if (problems_.empty() || session_->failed) co_return Result<void>();
    }
  }

 private:
  Result<std::string> run_editor(const std::string& text) const {
    const std::string header = file_.ends_with(".json") ? "" : edit_header(problems_);
    SKIFF_CHECK(files::write_private(file_, header + text));
    const std::string editor = variable_or("KUBE_EDITOR", variable_or("EDITOR", "vi"));
    if (run_shell(editor + " " + cmdutil::shell_word(file_)) != 0) {
      return bad_request("the editor failed: " + editor);
    }
    SKIFF_TRY(const std::string edited, files::read(file_, kMaxManifestBytes));
    return without_header(edited);
  }

  void add_problem(const Error& error) {
    print_err("{}\n", problems_.emplace_back(error_line(error)));
  }

  // What the user can correct in the editor becomes a problem instead of an error.
  Task<Result<void>> save(Value edited) {
    const PartialObjectMetadata view(edited);
    const auto original = std::ranges::find_if(originals_, [&](const Value& candidate) {
      const PartialObjectMetadata other(candidate);
      return other.uid() == view.uid() && other.name() == view.name() &&
             (other.ns() == view.ns() || view.ns().empty()) && other.kind() == view.kind() &&
             other.api_version() == view.api_version();
    });
    if (original == originals_.end() || resource_of(*session_, edited) == nullptr) {
      co_return bad_request("apiVersion, kind, name, namespace and uid cannot be edited");
    }
    if (const std::string ns = PartialObjectMetadata(*original).ns(); !ns.empty()) {
      api::edit<PartialObjectMetadata>(edited).metadata().set_namespace(ns);
    }
    if (*original == edited) {
      print_result(*session_, edited, "skipped");
      co_return Result<void>();
    }
    const Target target = target_of(*session_, edited);
    SKIFF_CO_TRY(const WriteRequest patch, patch_between(*target.resource, *original, edited));
    const Result<void> saved = co_await write_and_print(session_, target, patch, "edited");
    if (saved) *original = edited;
    if (saved || saved.error().code != Code::invalid) co_return saved;
    add_problem(saved.error());
    co_return Result<void>();
  }

  Session* session_;
  std::string file_;
  std::vector<Value> originals_;  // as shown or last saved
  std::vector<std::string> problems_;
};

}  // namespace

Task<Result<int>> run_edit(Session* s) {
  const std::string format = s->request.output == "json" ? "json" : "yaml";
  s->request.all = true;  // a type without a name
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  if (s->failed) co_return 1;
  if (targets.empty()) co_return bad_request("there are no objects to edit");
  api::Document<api::metav1::PartialObjectMetadataList> list;
  const auto items = list.edit().set_api_version("v1").set_kind("List").items();
  for (const Target& target : targets) items.add(PartialObjectMetadata(target.object->root()));
  SKIFF_CO_TRY(const std::string text,
               render(format, targets.size() == 1 ? targets[0].object->root() : list.json()));
  std::string file = variable_or("TMPDIR", "/tmp") + "/kubectl-edit-XXXXXX." + format;
  if (UniqueFd(::mkstemps(file.data(), static_cast<int>(format.size()) + 1)).get() < 0) {
    co_return bad_request(errno_error(errno, "failed to create " + file).message);
  }
  EditSession edit(s, file);
  s->check(co_await edit.run(text));
  const auto left = files::read(file, kMaxManifestBytes);
  if (!s->failed || (left && (left->empty() || without_header(*left) == text))) {
    ::unlink(file.c_str());
  } else {
    print_err("Your changes are kept in \"{}\"\n", file);
  }
  co_return 0;
}

}  // namespace skiff::kubectl

// Erases versions from the inner log. The entries keep theirs until they are compacted.
#include "raft_log.hpp"

namespace skiff::raft {

Task<Result<void>> RaftLogImpl::erase_versions(store::Erasures erasures,
                                               store::FileRewrite rewrite) {
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  auto* erasable = dynamic_cast<store::ErasableLog*>(inner.get());
  SKIFF_ENSURE(erasable != nullptr, "the database cannot erase versions");
  co_return co_await erasable->erase_versions(std::move(erasures), rewrite);
}

}  // namespace skiff::raft

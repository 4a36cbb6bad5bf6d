#include "cri/cgroup_usage.hpp"

namespace skiff::runtime {

Task<std::vector<Result<Usage>>> read_cgroup_usage(Env env, std::vector<std::string> ids,
                                                   FindPodCgroup find, StatsDetail detail) {
  std::vector<Result<Usage>> out;
  if (ids.empty()) co_return out;
  std::vector<Result<PodCgroup>> pods;
  std::ranges::transform(ids, std::back_inserter(pods), find);
  const auto read = [&](const Result<PodCgroup>& pod) -> Result<Usage> {
    if (!pod) return pod.error();
    SKIFF_TRY(auto stats, pod->cgroups->stats(pod->group, detail));
    return Usage{std::move(stats), env.clock->wall()};
  };
  co_await env.blocking->run([&] { std::ranges::transform(pods, std::back_inserter(out), read); });
  co_return out;
}

}  // namespace skiff::runtime

// How every command finds the cluster that it acts on. In order of precedence:
//
//  1. the one that is named: a managed cluster, a data directory, or a kubeconfig and context;
//  2. the managed cluster of the current context;
//  3. the server or agent in the default data directory;
//  4. the current context or, if there is none, the only managed cluster.
//
// If both 2 and 3 apply, that node is running or installed, and $KUBECONFIG does not decide, the
// user must choose. Under sudo, the invoking user's kubeconfig and managed clusters are used. All
// functions block.
#pragma once

#include <optional>
#include <string>

#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/managed_cluster.hpp"
#include "skiff/program/cmdutil/user_kubeconfig.hpp"

namespace skiff::cmdutil {

struct ClusterTarget {
  client::KubeconfigFiles kubeconfig;  // may not exist
  std::string context;                 // "": the current context
  std::string data_dir;                // of a node on this machine; "" if none is known or readable
  ManagedClusterPtr managed;           // may be null
  std::optional<RootCluster> root_cluster;

  // Reads the address and the credentials.
  Result<client::ClusterAccess> access() const;
};

struct ClusterSelector {
  std::string cluster;
  std::string context;
  std::string kubeconfig;
  std::string data_dir;

  // Adds --cluster, --context, --kubeconfig and --data-dir. *this must outlive `flags`.
  void add_flags(Flags& flags);
  // The same without --data-dir, for select_without_node().
  void add_local_flags(Flags& flags);
  // Takes a positional NAME, which means the same as --cluster.
  Result<void> set_name(const std::string& name);

  Result<ClusterTarget> select() const;
  // For commands that need a server's files: fails if a remote cluster was named, and falls back to
  // the default data directory, in which a server may be about to be set up.
  Result<ClusterTarget> select_data_dir() const;
  // For `skiff kubectl`, `history` and `undo`. As with the real kubectl, $KUBECONFIG always
  // decides, and a managed cluster needs a context. Where select() makes the user choose, selects
  // the node.
  Result<ClusterTarget> select_for_kubectl() const;
  // For commands that start, stop or change managed clusters: leaves out rule 3.
  Result<ClusterTarget> select_without_node() const;
  // The flags with which `skiff kubectl` and other commands reach the cluster that was named, such
  // as "--context skiff-two"; "" if no cluster, context or kubeconfig was named.
  std::string as_flags() const;
};

}  // namespace skiff::cmdutil

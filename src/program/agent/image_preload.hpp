// Imports the image archives in a directory, and pulls the images that its *.txt files list.
// Use on the event loop.
#pragma once

#include "skiff/node/runtime/images.hpp"
#include "skiff/program/agent/problems.hpp"

namespace skiff::agent {

class ImagePreload {
 public:
  ImagePreload(Env env, std::string directory)
      : env_(env), directory_(std::move(directory)), started_signal_(env.executor) {}

  // Loads each version of a file once, in name order, until cancelled. Skips one whose images are
  // all present, according to DIRECTORY/.imported. `images` outlives the task.
  Task<void> run(runtime::ImageService* images);
  // Returns once run() has tried the archives that were there at its start.
  Task<void> wait_for_archives();
  NodeProblems::Problem problem() const;

 private:
  struct Attempt {
    std::string version;
    std::string error;  // "" after a success
  };
  Task<void> load(runtime::ImageService* images, std::string name, std::string version);

  Env env_;
  std::string directory_;
  std::map<std::string, Attempt> attempts_;  // by file name
  bool started_ = false;
  Signal started_signal_;
};

}  // namespace skiff::agent

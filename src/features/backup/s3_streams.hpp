// Connects blocking code that writes or reads a stream to an object in S3, without a file. That
// code runs on a thread of its own, and both tasks wait for it.
#pragma once

#include "s3/bucket.hpp"
#include "skiff/features/backup/tree_archive.hpp"

namespace skiff::backup {

// The object appears only if `write` succeeds.
Task<Result<void>> upload_stream(s3::Bucket* bucket, std::string key,
                                 std::function<Result<void>(const ByteSink& sink)> write);
Task<Result<void>> download_stream(s3::Bucket* bucket, std::string key,
                                   std::function<Result<void>(const ByteSource& source)> read);

}  // namespace skiff::backup

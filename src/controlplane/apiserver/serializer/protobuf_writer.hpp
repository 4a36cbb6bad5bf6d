// Writes protobuf messages field by field (the wire format of protobuf's "Encoding" page).
#pragma once

#include <cstdint>
#include <protozero/pbf_writer.hpp>
#include <string>
#include <string_view>

namespace skiff::apiserver::protobuf {

class Writer {
 public:
  void integer(std::uint32_t number, std::uint64_t value) {
    protozero::pbf_writer(out_).add_uint64(number, value);
  }
  void real(std::uint32_t number, double value) {
    protozero::pbf_writer(out_).add_double(number, value);
  }
  void bytes(std::uint32_t number, std::string_view value) {
    protozero::pbf_writer(out_).add_bytes(number, value.data(), value.size());
  }
  // A nested message, written by `fill`. protozero's nested writer drops empty messages, but
  // Kubernetes distinguishes them from absent ones (`emptyDir: {}`).
  template <class Fill>
  void message(std::uint32_t number, Fill fill) {
    head(number, 0);
    const std::size_t start = out_.size();
    fill();
    char length[protozero::max_varint_length];
    const int used = protozero::add_varint_to_buffer(length, out_.size() - start);
    out_.replace(start - 1, 1, length, static_cast<std::size_t>(used));
  }
  // Writes the header of a message whose `size` bytes the caller sends separately.
  void head(std::uint32_t number, std::size_t size) {
    protozero::add_varint_to_buffer(&out_, std::uint64_t{number} << 3U | 2U);
    protozero::add_varint_to_buffer(&out_, size);
  }

  std::string take() { return std::move(out_); }

 private:
  std::string out_;
};

}  // namespace skiff::apiserver::protobuf

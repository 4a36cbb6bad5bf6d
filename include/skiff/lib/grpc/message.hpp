// Reads and writes C++ structs as proto3 messages, for plugins and CRI runtimes.
//
// A message lists its field numbers once, for both directions, in a member function or in a free
// function of its namespace:
//
//   void proto_fields(grpc::Fields& f) { f(1, volume_id)(2, target_path); }
//
// A field is a string, an integer (not sint or fixed), a bool, an enumeration, a message, an
// optional message, or a vector or map. Reading skips unknown fields, and takes the last occurrence
// of a singular one. Writing omits "" and 0, so they are what an absent field reads as.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <typeinfo>
#include <vector>

#include "skiff/lib/base/protobuf_reader.hpp"

namespace skiff::grpc {

using Strings = std::map<std::string, std::string>;

// One message that is being read or written.
class Fields {
 public:
  // What the messages of one decode() share.
  struct Input {
    const std::type_info& type;
    Result<void> status = {};
    std::size_t fields = 0;
  };
  Fields(Input& input, std::string_view bytes, const Fields* parent = nullptr,
         std::uint32_t number = 0);
  // Appends to `out`; as the field `number`, unless that is 0.
  explicit Fields(std::string& out, std::uint32_t number = 0);
  Fields(const Fields&) = delete;
  Fields& operator=(const Fields&) = delete;
  ~Fields();

  // For a nested message that has no type of its own. Destroy it before using this one again.
  Fields message(std::uint32_t number);

  Fields& operator()(std::uint32_t number, std::string& text);
  Fields& operator()(std::uint32_t number, std::vector<std::string>& texts);
  Fields& operator()(std::uint32_t number, std::vector<std::int64_t>& integers);

  template <class T>
  Fields& operator()(std::uint32_t number, T& value) {
    if constexpr (std::is_class_v<T>) {
      message(number).visit(value);
    } else if (input_) {
      value = static_cast<T>(read_integer(number));
    } else {
      write_integer(number, static_cast<std::uint64_t>(value));
    }
    return *this;
  }

  template <class T>
  Fields& operator()(std::uint32_t number, std::optional<T>& value) {
    if (input_ && !read_bytes(number).empty()) value = T();
    if (value) message(number).visit(*value);
    return *this;
  }

  template <class T>
  Fields& operator()(std::uint32_t number, std::vector<T>& items) {
    if (input_) {
      for (const std::string_view bytes : read_bytes(number))
        Fields(*input_, bytes, this, number).visit(items.emplace_back());
    } else {
      for (T& item : items) message(number).visit(item);
    }
    return *this;
  }

  template <class T>
  Fields& operator()(std::uint32_t number, std::map<std::string, T>& map) {
    std::vector<std::pair<std::string, T>> entries(map.begin(), map.end());
    (*this)(number, entries);
    if (input_) {
      for (auto& [key, value] : entries) map[key] = std::move(value);
    }
    return *this;
  }

  template <class T>
  void visit(T& value) {
    proto_fields(*this, value);
  }

 private:
  std::vector<std::string_view> read_bytes(std::uint32_t number);
  std::uint64_t read_integer(std::uint32_t number);
  void write_integer(std::uint32_t number, std::uint64_t value);
  void fail(std::uint32_t number, std::string_view problem);  // 0: the message itself

  std::uint32_t number_;
  Input* input_ = nullptr;  // null while writing
  const Fields* parent_ = nullptr;
  std::vector<ProtobufReader::Token> tokens_;
  std::string* out_ = nullptr;
  std::size_t start_ = 0;  // of this message's length in `out_`
};

template <class T>
auto proto_fields(Fields& f, T& message) -> decltype(message.proto_fields(f)) {
  message.proto_fields(f);
}

// An entry of a map, or any message of that shape.
template <class Key, class T>
void proto_fields(Fields& f, std::pair<Key, T>& entry) {
  f(1, entry.first)(2, entry.second);
}

// Any message of which only field 1 matters, such as an Int64Value or a list of items.
template <class T>
struct Wrapper {
  T value{};
  void proto_fields(Fields& f) { f(1, value); }
};
using StringValue = Wrapper<std::string>;
using Int64Value = Wrapper<std::int64_t>;
template <class T>
using ListOf = Wrapper<std::vector<T>>;

template <class T>
std::string encode(const T& message) {
  std::string out;
  Fields(out, 0).visit(const_cast<T&>(message));
  return out;
}

// Fails with invalid, naming the message and the field's numbers, if `bytes` are malformed, or if
// one message has over 100,000 fields or all together over a million.
template <class T>
Result<T> decode(std::string_view bytes) {
  Fields::Input input{typeid(T)};
  T message{};
  Fields(input, bytes).visit(message);
  if (!input.status) return input.status.error();
  return message;
}

// Passes on the error of a call.
template <class T>
Result<T> decode_response(const Result<std::string>& response) {
  if (!response) return response.error();
  return decode<T>(*response);
}

}  // namespace skiff::grpc

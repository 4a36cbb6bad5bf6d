#include "skiff/lib/base/protobuf_reader.hpp"

#include <catch2/catch_test_macros.hpp>

namespace protobuf_reader_test {

TEST_CASE("malformed protobuf is an error") {
  for (const char* bytes : {
           "",                                                  // no field
           "\x01ghijklmn",                                      // field number 0
           "\x0b",                                              // group without an end
           "\x08\x80",                                          // truncated varint
           "\x09ghijklm",                                       // truncated fixed64
           "\x0dghi",                                           // truncated fixed32
           "\x0a\x02g",                                         // truncated bytes
           "\x0a\x81\x80\x80\x80\x10g",                         // length 2^32 + 1
           "\x88\x80\x80\x80\x10\x01",                          // tag 2^32 + 8
           "\x08\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01",  // 11-byte varint
       }) {
    CAPTURE(bytes);
    CHECK_FALSE(skiff::ProtobufReader(bytes).next().has_value());
  }
  CHECK_FALSE(skiff::ProtobufReader("\x80").varint().has_value());
  CHECK(skiff::ProtobufReader("\x0a\x01g").next().value().bytes == "g");
}

}  // namespace protobuf_reader_test

#include "describe/description.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/value.hpp"

namespace description_test {

using skiff::api::Value;
using skiff::kubectl::align;
using skiff::kubectl::Description;
using StringMap = skiff::api::MapView<std::string>;

TEST_CASE("describe aligns columns") {
  CHECK(align("a:\t1\nlong:\t2\n") == "a:     1\nlong:  2\n");
  // A line without the cell ends the column; what follows is aligned by itself.
  CHECK(align("long:\t1\nmiddle\na:\t2\n") == "long:  1\nmiddle\na:  2\n");
  // The last cell of a line belongs to no column.
  CHECK(align("a\tb\tc\nd\tvery long\n") == "a  b  c\nd  very long\n");
  CHECK(align("\xC3\xA9\t1\nab\t2") == "\xC3\xA9   1\nab  2");
  CHECK(align("").empty());
}

TEST_CASE("describe lists labels, shortens annotations and omits last-applied") {
  Description out;
  const Value labels = Value::object({{"b", "2"}, {"a", "1"}});
  out.labels(0, "Labels", StringMap(labels));
  Value annotations = Value::object({{"kubectl.kubernetes.io/last-applied-configuration", "{}"}});
  annotations.set("note", std::string(200, 'x'));
  out.annotations(0, "Annotations", StringMap(annotations));
  out.labels(0, "Node-Selectors", skiff::api::absent<StringMap>());
  CHECK(out.take() ==
        "Labels:          a=1\n"
        "                 b=2\n"
        "Annotations:     note:\n"
        "                   " +
            std::string(138, 'x') +
            "...\n"
            "Node-Selectors:  <none>\n");
}

TEST_CASE("describe prints generic kinds with readable field names") {
  Description out;
  const auto boat = skiff::api::parse_yaml(
      "apiVersion: example.com/v1\nkind: Boat\nmetadata: {name: ark, uid: '7', labels: {a: b}}\n"
      "spec: {crewSize: 8, podCIDR: x, stops: [a, b], cabins: [{deck: open}]}\n");
  REQUIRE(boat.has_value());
  skiff::kubectl::describe_any(out, *boat);
  CHECK(out.take() ==
        "Name:         ark\n"
        "Namespace:    \n"
        "Labels:       a=b\n"
        "Annotations:  <none>\n"
        "API Version:  example.com/v1\n"
        "Kind:         Boat\n"
        "Metadata:\n"
        "  UID:  7\n"
        "Spec:\n"
        "  Cabins:\n"
        "    Deck:     open\n"
        "  Crew Size:  8\n"
        "  Pod CIDR:   x\n"
        "  Stops:\n"
        "    a\n"
        "    b\n");
}

}  // namespace description_test

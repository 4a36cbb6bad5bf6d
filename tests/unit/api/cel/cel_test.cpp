// Table tests of CEL, following cel-spec's language definition and Kubernetes' libraries.
#include <catch2/catch_test_macros.hpp>

#include "formats/openapi.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/device_selector.hpp"

namespace skiff::api::cel::cel_test {
namespace {

const Value kObject =
    parse_json(R"({"metadata":{"name":"web","labels":{"app.kubernetes.io/name":"web"}},
  "spec":{"replicas":3,"my-field":1,"in":2,"ports":[{"name":"http","port":80},{"name":"dns","port":53}],
  "memory":"1Gi","empty":{},"nothing":null}})")
        .value();

std::string run(std::string_view text, std::uint64_t budget = kExpressionBudget) {
  const auto program = Program::compile(text, {"object", "authorizer"});
  if (!program) return program.error().message;
  Bindings b;
  b.documents["object"] = &kObject;
  b.authorizer = [](const AccessRequest& q) {
    return AccessDecision{q.verb == "create" && q.group == "apps" && q.resource == "deployments"};
  };
  const auto result = program->evaluate(b, budget);
  return result ? to_json(*result) : "error: " + result.error().message;
}

struct Case {
  const char* text;
  const char* result;
};

}  // namespace

TEST_CASE("CEL expressions evaluate to the expected values") {
  const Case cases[] = {
      // Operators and their precedence
      {"1 + 2 * 3 - 4 / 2 % 3", "5"},
      {"-5 / 2", "-2"},
      {"-(2 + 3)", "-5"},
      {"0x1F + 1", "32"},
      {"1.5 * 2.0", "3"},
      {"7u - 2u", "5"},
      {"-9223372036854775807 - 2", "error: integer overflow"},
      {"1 / 0", "error: division by zero"},
      {"1 + 1.0", "error: no such overload"},
      {"1 == 1.0 && 2u > 1", "true"},
      {"'a' + 'b' < 'b'", "true"},
      {"[1, 2] + [3]", "[1,2,3]"},
      {"true ? 'yes' : 'no'", "\"yes\""},
      {"!false || 1 / 0 > 0", "true"},
      {"1 / 0 > 0 || true", "true"},
      {"1 / 0 > 0 && false", "false"},
      {"'x' in ['x', 'y'] && 1 in {1: 2}", "true"},
      // Literals
      {"'''a'b''' + r'\\n' + '\\u00e9\\x41'", "\"a'b\\\\néA\""},
      {"b'\\x41' == bytes('A')", "true"},
      {"{'a': 1, 'b': [true, null]}", "{\"a\":1,\"b\":[true,null]}"},
      {"{'a': 1, 'a': 2}", "{\"a\":2}"},
      // Lists
      {"[1, [2, [3, [4]]]].flatten(2)", "[1,2,3,[4]]"},
      {"[[1], [2, 3]].flatten()", "[1,2,3]"},
      {"[1].flatten(-1)", "error: level must be non-negative"},
      {"lists.range(4)", "[0,1,2,3]"},
      {"lists.range(-1)", "[]"},
      {"lists.range(9000000000)", "error: operation cancelled: actual cost limit exceeded"},
      {"[3, 1, 2].sort()", "[1,2,3]"},
      {"[1, 'a'].sort()", "error: list elements must have the same type"},
      {"[3, 1, 2].sortBy(i, -i)", "[3,2,1]"},
      {"object.spec.ports.sortBy(p, p.port).map(p, p.name)", "[\"dns\",\"http\"]"},
      {"[1, 2].first().value() + [1, 2].last().value()", "3"},
      {"[].first().hasValue()", "false"},
      {"[optional.of(1), optional.none()].unwrapOpt()", "[1]"},
      {"strings.quote('a \\\"b\\\"\\n')", "\"\\\"a \\\\\\\"b\\\\\\\"\\\\n\\\"\""},
      {"semver('v1.02', true).compareTo(semver('1.2.0')) == 0 && !isSemver('v1.2')", "true"},
      {"authorizer.group('apps').resource('deployments').labelSelector('a=b').check('create')."
       "allowed()",
       "true"},
      // Fields
      {"object.spec.replicas", "3"},
      {"object.spec['my-field'] + object.spec['in']", "3"},
      {"has(object.spec.my__dash__field)", "false"},  // only a schema's fields are escaped
      {"object.metadata.labels['app.kubernetes.io/name']", "\"web\""},
      {"object.metadata.labels.`app.kubernetes.io/name`", "\"web\""},
      {"object.spec.missing", "error: no such key: missing"},
      {"has(object.spec.missing) || has(object.spec.replicas)", "true"},
      {"object.spec.ports[1].port", "53"},
      {"object.spec.ports[2]", "error: index out of bounds: 2"},
      {"object.spec.nothing == null", "true"},
      // Macros
      {"object.spec.ports.all(p, p.port > 50)", "true"},
      {"object.spec.ports.exists(p, p.name == 'dns')", "true"},
      {"object.spec.ports.exists_one(p, p.port > 50)", "false"},
      {"object.spec.ports.map(p, p.name)", "[\"http\",\"dns\"]"},
      {"object.spec.ports.map(p, p.port < 60, p.name)", "[\"dns\"]"},
      {"object.spec.ports.filter(p, p.port < 60).size()", "1"},
      {"{'a': 1, 'b': 2}.all(k, k < 'c')", "true"},
      {"{'a': 1, 'b': 2}.transformMap(k, v, v * 10)", "{\"a\":10,\"b\":20}"},
      {"[3, 4].transformList(i, v, i + v)", "[3,5]"},
      {"[1, 2, 3].exists(i, v, i == 1 && v == 2)", "true"},
      {"cel.bind(x, 20, x + x)", "40"},
      // Optional values
      {"object.?spec.?missing.orValue('none')", "\"none\""},
      {"object.spec.?replicas.value()", "3"},
      {"object.spec.ports[?7].hasValue()", "false"},
      {"[?optional.none(), ?optional.of(1)]", "[1]"},
      {"optional.of(2).optMap(x, x * 2).orValue(0)", "4"},
      // Strings
      {"'hello'.contains('ell') && 'hello'.startsWith('he') && 'hello'.endsWith('lo')", "true"},
      {"'héllo'.size() == 5 && size('abc') == 3", "true"},
      {"'a-b-c'.split('-').join('+')", "\"a+b+c\""},
      {"'Tacocat'.lowerAscii().substring(1, 4)", "\"aco\""},
      {"' x '.trim() + 'aXbX'.replace('X', 'y', 1)", "\"xaybX\""},
      {"'abcabc'.indexOf('c') + 'abcabc'.lastIndexOf('c')", "7"},
      {"'%s has %d, %.1f'.format(['x', 3, 2.25])", "\"x has 3, 2.2\""},
      {"'abc123'.matches('^[a-z]+[0-9]+$')", "true"},
      {"'a1b22'.findAll('[0-9]+')", "[\"1\",\"22\"]"},
      // Conversions and time
      {"int('42') + int(1.9) + int(timestamp('1970-01-01T00:01:00Z'))", "103"},
      {"string(1) + string(true)", "\"1true\""},
      {"type(1) == int && type([]) == list", "true"},
      {"duration('1h30m') > duration('89m')", "true"},
      {"timestamp('2026-02-03T04:05:06Z').getMonth()", "1"},
      {"timestamp('2026-07-03T04:05:06Z').getHours('Europe/Berlin')", "6"},
      {"timestamp('2026-02-03T04:05:06Z') + duration('1s')", "\"2026-02-03T04:05:07Z\""},
      {"duration('90s').getMinutes()", "1"},
  };
  for (const Case& c : cases) {
    INFO(c.text);
    CHECK(run(c.text) == c.result);
  }
}

TEST_CASE("Kubernetes' CEL libraries give the expected values") {
  const Case cases[] = {
      {"quantity(object.spec.memory).isLessThan(quantity('2Gi'))", "true"},
      {"quantity('1.5k').add(quantity('500')).asInteger()", "2000"},
      {"quantity('2000m').isInteger()", "false"},
      {"isQuantity('x')", "false"},
      {"url('https://example.com:8443/a?b=c').getPort()", "\"8443\""},
      {"url('https://example.com/a?b=c&b=d').getQuery()['b'].size()", "2"},
      {"ip('192.168.0.1').family() == 4 && ip('127.0.0.1').isLoopback()", "true"},
      {"cidr('10.0.0.0/8').containsIP('10.1.2.3') && !cidr('10.0.0.0/8').containsIP('11.0.0.1')",
       "true"},
      {"cidr('10.1.2.3/8').masked().ip() == ip('10.0.0.0')", "true"},
      {"sets.contains([1, 2, 3], [2]) && sets.equivalent([1, 1], [1]) && !sets.intersects([1], "
       "[2])",
       "true"},
      {"[1, 3, 2].isSorted() || [1, 3, 2].max() == 3 && [1, 2].sum() == 3", "true"},
      {"semver('1.2.3').isLessThan(semver('1.10.0')) && "
       "semver('1.0.0-rc.1').isLessThan(semver('1.0.0'))",
       "true"},
      {"format.dns1123Label().validate('my-name').hasValue()", "false"},
      {"format.dns1123Label().validate('My_name').hasValue()", "true"},
      {"math.greatest(1, 5, 3) + math.least([4, 2])", "7"},
      {"authorizer.group('apps').resource('deployments').check('create').allowed()", "true"},
      {"authorizer.path(' ').check('get').allowed()", "error: path must not be empty"},
      {"authorizer.serviceAccount('a:b', 'c')", "error: Invalid service account namespace"},
      {"authorizer.group('apps').resource('pods').check('create').allowed()", "false"},
  };
  for (const Case& c : cases) {
    INFO(c.text);
    CHECK(run(c.text) == c.result);
  }
}

TEST_CASE("CEL reports overflows") {
  const Case cases[] = {
      {"-9223372036854775808 == -9223372036854775807 - 1", "true"},
      {"-(-9223372036854775807 - 1)", "error: integer overflow"},
      {"int(-9.25e18)", "error: integer overflow"},
      {"int(9.21e18) > 0", "true"},
      {"duration('2000000h') + duration('2000000h')", "error: integer overflow"},
      {"duration('-2000000h') - duration('2000000h')", "error: integer overflow"},
      {"timestamp(253402300799) - timestamp(0)", "error: integer overflow"},
      {"timestamp(253402300799) + duration('1s')", "error: timestamp overflow"},
      {"timestamp(-62135596800) - duration('1s')", "error: timestamp overflow"},
      {"timestamp(9223372036854775807)", "error: timestamp overflow"},
  };
  for (const Case& c : cases) {
    INFO(c.text);
    CHECK(run(c.text) == c.result);
  }
  CHECK(run("9223372036854775808 < 0").starts_with("ERROR: <input>:1:"));
}

TEST_CASE("CEL errors include their position") {
  CHECK(run("object.x == other") ==
        "ERROR: <input>:1:13: undeclared reference to 'other' (in container '')\n"
        " | object.x == other\n | ............^");
  for (const char* text : {"1 +", "(1", "[1,", "'abc", "a b", "object.spec.", "1 ? 2", "{1}", "@",
                           "has(1)", "object.nothing_like_it()", "'\\q'", "99999999999999999999"}) {
    INFO(text);
    CHECK(run(text).starts_with("ERROR: <input>:1:"));
  }
  CHECK(run(std::string(1000, '(') + "1" + std::string(1000, ')')).find("recursion limit") !=
        std::string::npos);
}

TEST_CASE("CEL evaluation is bounded") {
  const char* dear =
      "[1,2,3,4,5,6,7,8,9,10].all(a, [1,2,3,4,5,6,7,8,9,10].all(b, "
      "[1,2,3,4,5,6,7,8,9,10].all(c, a + b + c > 0)))";
  CHECK(run(dear) == "true");
  CHECK(run(dear, 1000) == "error: operation cancelled: actual cost limit exceeded");
}

TEST_CASE("CEL chains are limited, except those of logical operators") {
  const auto chain = [](std::string text, std::string_view link, int count) {
    for (int i = 0; i < count; ++i) text += link;
    return text;
  };
  CHECK(run(chain("0", "+1", 200)) == "200");
  CHECK(run(chain("0", "+1", 8000)).find("max recursion depth exceeded") != std::string::npos);
  CHECK(run(chain("object", ".a", 8000)).find("max recursion depth") != std::string::npos);
  CHECK(run(chain("1/0>0", "||false", 2000) + "||true") == "true");
  CHECK(run(chain("true", "&&true", 2000) + "&&1/0>0") == "error: division by zero");
  CHECK(run(chain("[1]", ".map(x,[[[x]]])", 100)).ends_with("cost limit exceeded"));
}

TEST_CASE("CEL charges the work on large operands, but not twice") {
  const auto cost = [](const std::string& text) {
    std::uint64_t budget = kExpressionBudget;
    REQUIRE(Program::compile(text, {})->evaluate({}, budget).has_value());
    return kExpressionBudget - budget;
  };
  CHECK(cost("lists.range(1000).all(x, true)") == 4012);
  CHECK(cost("lists.range(1000).all(x, '" + std::string(12'800, 'a') + "' != '')") > 100'000);
  CHECK(run("'abab'.findAll('^ab')") == R"(["ab"])");
  CHECK(run("'ab'.findAll('x*')") == R"(["","",""])");
}

TEST_CASE("each variable of a policy has a cost limit of its own") {
  const std::string check = "authorizer.path('/').check('get').allowed()";
  const Program twice = Program::compile(check + " && " + check, {"authorizer"}).value();
  const Variable variables[] = {{"a", twice}, {"b", twice}};
  const Program both = Program::compile("variables.a && variables.b", {"variables"}).value();
  const auto run_within = [&](std::uint64_t& budget) {
    const Bindings bindings{.variables = variables,
                            .authorizer = [](auto&) { return AccessDecision{true}; }};
    return both.evaluate(bindings, budget);
  };
  std::uint64_t enough = 2'000'000, scarce = 1'200'000;
  CHECK(run_within(enough).value() == Value(true));
  CHECK(enough < 600'000);
  CHECK(run_within(scarce).error().code == Code::too_large);
  CHECK(scarce == 0);
}

TEST_CASE("stored expressions may use what 0.1.0 accepted beyond upstream") {
  for (const char* text :
       {"math.abs(-1) == 1", "cel.bind(x, 1, x) == 1", "'ab'.reverse() == 'ba'", "{'a': true}.`a`",
        "[1].existsOne(x, true)", "quantity('1').sign() == 1", "size('a',) == 1", "0X1 == 1",
        "[1].all(if, if == 1)", "[1, 'a'].size() == 2", "1 + 'a' == 1 || true", "{'in': true}.in",
        "'a'.matches('(') || true", "duration('x') > duration('1s') || true", "has({'a': 1}.?a)",
        "jsonpatch.escapeKey('/') == '~1'", "'%d'.format([1, 2]) == '1'"}) {
    INFO(text);
    CHECK(run(text) == "true");
    CHECK_FALSE(cel::check(text, {}).has_value());
  }
}

TEST_CASE("CEL nests 250 levels deep") {
  std::string choices, lists = "1";
  for (int i = 0; i < 240; ++i) {
    choices += "false ? 0 : ";
    lists = "[" + lists + "]";
  }
  CHECK(run(choices + "7") == "7");
  CHECK(cel::check(lists, {}).has_value());
  CHECK(run(lists) == lists);
  std::string doubling = "[1]";
  for (int i = 0; i < 60; ++i) doubling += ".map(x, {x: x})";
  CHECK(cel::check(doubling, {}).error().message.find("too complex") != std::string::npos);
}

TEST_CASE("CEL does not charge ordinary patterns for work that they cannot cause") {
  const std::string words = "lists.range(20000).map(i, 'word').join(' ')";
  CHECK(run(words + ".findAll('[a-z]+').size()") == "20000");
  CHECK(run(words + ".findAll('w.*!|w').size()").ends_with("cost limit exceeded"));
  CHECK(run(R"('Größe'.matches(r'^[\p{L}\p{N} _.-]{1,128}$'))") == "true");
  const std::string names = "lists.range(4000).all(i, '" + std::string(100, 'a') + "'.matches(";
  CHECK(run(names + "'^[a-z0-9.-]{1,253}$'))") == "true");
  CHECK(run(names + "'[a-z0-9.-]{1,253}$'))").ends_with("cost limit exceeded"));
}

TEST_CASE("a device's version that is out of range is an evaluation error") {
  const Value device =
      parse_json(R"({"attributes":{"v":{"version":"99999999999999999999.0.0"}}})").value();
  for (const std::string call : {"major() > 0", "isLessThan(semver('1.0.0'))"}) {
    const auto selector = DeviceSelector::compile("device.attributes['d.io'].v." + call).value();
    const auto matched = selector.matches("d.io", resourcev1::Device(device));
    REQUIRE_FALSE(matched.has_value());
    CHECK(matched.error().message.find("invalid semantic version") != std::string::npos);
  }
}

TEST_CASE("the format mac has 6 or 8 or 20 bytes") {
  for (const std::string group : {":0a", "-0A", ".0a1B"}) {
    std::string text = group.substr(1);
    const std::size_t step = text.size() / 2;
    for (std::size_t bytes = step; bytes <= 22; bytes += step, text += group) {
      INFO(text);
      CHECK(has_openapi_format("mac", text) == (bytes == 6 || bytes == 8 || bytes == 20));
    }
  }
  CHECK(has_openapi_format("mac", "001122aabbcc"));
  CHECK_FALSE(has_openapi_format("mac", "00:11-22:33:44:55"));
}

}  // namespace skiff::api::cel::cel_test

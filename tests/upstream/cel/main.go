// Prints what Kubernetes' CEL environment makes of expressions, as JSON lines. The unit test
// "CEL agrees with cel-go" compares skiff with that.
//
//	go run . -count 1000 -seed 1   generated expressions
//	go run . < FILE                given ones, a JSON string on each line
//
// The first line has the schema and the value of `self`. Each expression is judged as a CRD's rule,
// where `self` is typed, or as a policy's, where it is not.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"sort"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/checker"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/version"
	kcel "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/common"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/apiserver/pkg/cel/library"
	"k8s.io/apiserver/pkg/cel/openapi"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

// A verdict without a type is a compile error; one without a value is an evaluation error.
type verdict struct {
	Text     string `json:"text"`
	Typed    bool   `json:"typed,omitempty"`
	Type     string `json:"type,omitempty"`
	Estimate string `json:"estimate,omitempty"`
	Value    string `json:"value,omitempty"`
	Cost     uint64 `json:"cost,omitempty"`
}

type judge struct {
	env  *cel.Env
	root *kcel.DeclType // nil if `self` is not typed
	self func() any
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newJudge(typed bool) judge {
	var schema spec.Schema
	must(0, json.Unmarshal([]byte(selfSchema), &schema))
	document := func() any {
		var out map[string]any
		must(0, kjson.Unmarshal([]byte(selfValue), &out))
		return out
	}
	j := judge{self: document}
	options := environment.VersionedOptions{IntroducedVersion: version.MajorMinor(1, 0)}
	selfType := cel.DynType
	if typed {
		adapted := &openapi.Schema{Schema: &schema}
		j.root = common.SchemaDeclType(adapted, false).MaybeAssignTypeName("selfType")
		j.self = func() any { return common.UnstructuredToVal(document(), adapted) }
		options.DeclTypes = []*kcel.DeclType{j.root}
		selfType = j.root.CelType()
	}
	options.EnvOptions = []cel.EnvOption{cel.Variable("self", selfType)}
	j.env = must(environment.MustBaseEnvSet(version.MajorMinor(1, 35)).Extend(options)).NewExpressionsEnv()
	return j
}

// The sizes that a CRD's schema gives to the estimator.
func (j judge) EstimateSize(node checker.AstNode) *checker.SizeEstimate {
	at := j.root
	for i, step := range node.Path() {
		switch field := at.Fields[step]; {
		case i == 0:
		case step == "@keys":
			at = at.KeyType
		case step == "@items" || step == "@values":
			at = at.ElemType
		case field != nil:
			at = field.Type
		default:
			at = nil
		}
		if at == nil {
			return nil
		}
	}
	if len(node.Path()) == 0 {
		return nil
	}
	return &checker.SizeEstimate{Max: uint64(at.MaxElements)}
}

func (judge) EstimateCallCost(string, string, *checker.AstNode, []checker.AstNode) *checker.CallEstimate {
	return nil
}

func quoted(text string) string {
	out := "'"
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' {
			out += fmt.Sprintf("<%02x>", c)
		} else {
			out += string(rune(c))
		}
	}
	return out + "'"
}

// The unit test has the same function.
func show(value ref.Val) string {
	var parts []string
	switch v := value.(type) {
	case types.String:
		return quoted(string(v))
	case types.Bytes:
		return "b" + quoted(string(v))
	case types.Null:
		return "null"
	case types.Bool, types.Int, types.Uint, types.Double, types.Duration, types.Timestamp:
		return fmt.Sprintf("%s(%s)", v.Type().TypeName(), v.ConvertToType(types.StringType))
	case *types.Optional:
		if v.HasValue() {
			return "?" + show(v.GetValue())
		}
		return "?"
	case ref.Type:
		return "type(" + v.TypeName() + ")"
	case traits.Mapper:
		for it := v.Iterator(); it.HasNext() == types.True; {
			key := it.Next()
			parts = append(parts, show(key)+":"+show(v.Get(key)))
		}
		sort.Strings(parts)
		return "{" + strings.Join(parts, ",") + "}"
	case traits.Lister:
		for it := v.Iterator(); it.HasNext() == types.True; {
			parts = append(parts, show(it.Next()))
		}
		return "[" + strings.Join(parts, ",") + "]"
	}
	return value.Type().TypeName()
}

// Returns false if cel-go panics, or if the outcome depends on the order of a map.
func (j judge) decide(text string) (out verdict, ok bool) {
	defer func() { ok = recover() == nil && ok }()
	out = verdict{Text: text, Typed: j.root != nil}
	ast, issues := j.env.Compile(text)
	if issues.Err() != nil {
		return out, true
	}
	program, err := j.env.Program(ast)
	if err != nil {
		return out, true
	}
	out.Type = ast.OutputType().String()
	if out.Typed {
		out.Estimate = fmt.Sprint(must(j.env.EstimateCost(ast, &library.CostEstimator{SizeEstimator: j})).Max)
	}
	rounds := 1
	if strings.Contains(text, "(k,") {
		rounds = 40
	}
	for round := range rounds {
		next := out
		next.Value, next.Cost = "", 0
		if value, details, err := program.Eval(map[string]any{"self": j.self()}); err == nil {
			next.Value, next.Cost = show(value), *details.ActualCost()
		}
		if round > 0 && next != out {
			return out, false
		}
		out = next
	}
	return out, true
}

func main() {
	count := flag.Int("count", 0, "expressions to generate; 0 reads them from standard input")
	seed := flag.Int64("seed", 1, "of the generator")
	flag.Parse()
	judges := []judge{newJudge(true), newJudge(false)}
	output := json.NewEncoder(os.Stdout)
	output.SetEscapeHTML(false)
	must(0, output.Encode(map[string]json.RawMessage{"schema": []byte(selfSchema), "self": []byte(selfValue)}))
	seen := map[string]bool{}
	report := func(j judge, text string) {
		if seen[text] {
			return
		}
		seen[text] = true
		if v, ok := j.decide(text); ok {
			must(0, output.Encode(v))
		}
	}
	for g := (generator{Rand: rand.New(rand.NewSource(*seed))}); len(seen) < *count; {
		report(judges[g.Intn(3)/2], g.next())
	}
	input := bufio.NewScanner(os.Stdin)
	for input.Buffer(nil, 1<<20); *count == 0 && input.Scan(); {
		var text string
		must(0, json.Unmarshal(input.Bytes(), &text))
		report(judges[0], text)
	}
}

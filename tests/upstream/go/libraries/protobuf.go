// Protobuf bodies that no generated client would write.
package main

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	apps "k8s.io/api/apps/v1"
	certificates "k8s.io/api/certificates/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/intstr"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/kubernetes/scheme"
)

func init() { libraries["protobuf"] = library{protobufBody, judgeProtobuf} }

var serializer = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

func exampleObject() runtime.Object {
	at := time.Unix(1_700_000_000, 123_456_000)
	metadata := meta.ObjectMeta{Name: "n"}
	if chance(30) {
		metadata = meta.ObjectMeta{Labels: map[string]string{"k": "v"}, Finalizers: []string{"f"}, DeletionTimestamp: &meta.Time{Time: at}}
	}
	return pick[runtime.Object](
		&core.Secret{ObjectMeta: metadata, Data: map[string][]byte{"k": {0xff}}, Immutable: new(false)},
		&core.Service{ObjectMeta: metadata, Spec: core.ServiceSpec{Ports: []core.ServicePort{
			{Port: 80, TargetPort: pick(intstr.FromInt32(8), intstr.FromString("p"))}}}},
		&core.ResourceQuota{Spec: core.ResourceQuotaSpec{Hard: core.ResourceList{"cpu": resource.MustParse("1500m")}}},
		&core.Pod{Spec: core.PodSpec{SecurityContext: &core.PodSecurityContext{SupplementalGroups: []int64{1, 300}, RunAsUser: new(int64(0))},
			Volumes: []core.Volume{{Name: "v", VolumeSource: core.VolumeSource{ConfigMap: &core.ConfigMapVolumeSource{
				LocalObjectReference: core.LocalObjectReference{Name: "c"}}}}}}},
		&coordination.Lease{ObjectMeta: metadata, Spec: coordination.LeaseSpec{RenewTime: &meta.MicroTime{Time: at}, LeaseTransitions: new(int32(-1))}},
		&rbac.Role{ObjectMeta: metadata, Rules: []rbac.PolicyRule{{Verbs: []string{"get", ""}}}},
		&apps.ControllerRevision{Data: runtime.RawExtension{Raw: []byte(`{"a":1}`)}, Revision: 2},
		&certificates.CertificateSigningRequest{Spec: certificates.CertificateSigningRequestSpec{Request: []byte("r"),
			Extra: map[string]certificates.ExtraValue{"k": {"a", "b"}}}},
	)
}

// fieldsOf splits a message into its encoded fields. It returns nil for other bytes.
func fieldsOf(message []byte) (fields [][]byte) {
	for len(message) > 0 {
		_, _, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		fields, message = append(fields, message[:size]), message[size:]
	}
	return fields
}

func delimited(number protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), content)
}

// withoutEmpty drops the empty strings and zeros that Go writes, so that changes hit the others.
func withoutEmpty(message []byte) []byte {
	fields := fieldsOf(message)
	if fields == nil {
		return message
	}
	var out []byte
	for _, field := range fields {
		number, wire, size := protowire.ConsumeTag(field)
		if content, _ := protowire.ConsumeBytes(field[size:]); wire == protowire.BytesType {
			field = delimited(number, withoutEmpty(content))
		}
		if len(field) > size+1 || field[size] != 0 || chance(5) {
			out = append(out, field...)
		}
	}
	return out
}

func arbitraryField(number protowire.Number) []byte {
	wire := pick[protowire.Type](0, 0, 0, 1, 2, 2, 2, 2, 3, 4, 5, 6)
	field := binary.AppendUvarint(nil, uint64(number)<<3|uint64(wire))
	switch wire {
	case protowire.VarintType:
		return binary.AppendUvarint(field, pick[uint64](0, 1, 2, 1<<31, 1<<32+1, 1<<40, 1<<64-1))
	case protowire.Fixed64Type:
		return append(field, "12345678"...)
	case protowire.Fixed32Type:
		return append(field, "1234"...)
	case protowire.BytesType:
		return protowire.AppendString(field, word("∅ ∅ x 2 \xff \x01\x02 \x0a\x01y \x08\x01 \x12\x01z"))
	case protowire.StartGroupType:
		return protowire.AppendTag(append(field, word("∅ \x08\x01 \x13\x14 \x13")...), pick(number, number, 1), protowire.EndGroupType)
	}
	return field
}

// changed returns the message with one change, at any depth.
func changed(message []byte) []byte {
	fields := fieldsOf(message)
	if fields == nil {
		return pick(arbitraryField(1), append(slices.Clone(message), 0xff), nil)
	}
	i := random.IntN(len(fields))
	number, wire, size := protowire.ConsumeTag(fields[i])
	content, _ := protowire.ConsumeBytes(fields[i][size:])
	parts := fieldsOf(content)
	// In a map's entry, Go checks neither the field numbers nor the wire types, nor the length.
	isEntry := slices.ContainsFunc(fields, func(field []byte) bool {
		return slices.Contains([]string{"\x0a\x01k", "\x0a\x03cpu", "\x12\x01\xff"}, string(field))
	})
	switch n := random.IntN(10); {
	case isEntry && (n == 3 || n == 4 || n >= 7):
		fields = append(fields, delimited(pick(number, 100), []byte(word("∅ x"))))
	case wire == protowire.BytesType && parts != nil && chance(70):
		fields[i] = delimited(number, changed(content))
	case n < 2 && wire == protowire.BytesType && parts != nil:
		cut := random.IntN(len(parts) + 1)
		fields[i] = slices.Concat(delimited(number, slices.Concat(parts[:cut]...)), delimited(number, slices.Concat(parts[cut:]...)))
	case n < 3:
		fields = append(fields, fields[i])
	case n < 5:
		fields = append(fields, arbitraryField(number))
	case n < 6:
		fields = slices.Delete(fields, i, i+1)
	case n < 7:
		random.Shuffle(len(fields), func(a, b int) { fields[a], fields[b] = fields[b], fields[a] })
	case n < 8: // a tag with more bytes than it needs, or a truncated field
		fields[i] = pick(slices.Concat(fields[i][:size-1], []byte{fields[i][size-1] | 0x80, 0}, fields[i][size:]), fields[i][:len(fields[i])-1])
	default:
		fields = slices.Insert(fields, i, arbitraryField(pick[protowire.Number](0, 100, 100, 200, 19000, 1<<29-1)))
	}
	return slices.Concat(fields...)
}

func protobufBody() string {
	object := exampleObject()
	kinds, _, _ := scheme.Scheme.ObjectKinds(object)
	message := withoutEmpty(must(object.(interface{ Marshal() ([]byte, error) }).Marshal()))
	for range 1 + random.IntN(2) {
		message = changed(message)
	}
	kind := slices.Concat(delimited(1, []byte(kinds[0].GroupVersion().String())), delimited(2, []byte(kinds[0].Kind)))
	envelope := slices.Concat(delimited(1, kind), delimited(2, message))
	if chance(8) {
		envelope = changed(envelope)
	}
	return "k8s\x00" + string(envelope)
}

// withoutNulls removes the members that are null or an empty object, which skiff may store otherwise.
func withoutNulls(value any) any {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			withoutNulls(item)
		}
	case map[string]any:
		for name, member := range value {
			if inner, isMap := withoutNulls(member).(map[string]any); member == nil || isMap && len(inner) == 0 {
				delete(value, name)
			}
		}
	}
	return value
}

func judgeProtobuf(input string) string {
	object, _, err := serializer.Decode([]byte(input), nil, nil)
	if err != nil {
		return refused
	}
	var document map[string]any
	text, err := json.Marshal(object)
	if err != nil || kjson.Unmarshal(text, &document) != nil {
		return undefined // Go would store an object that it cannot return in JSON
	}
	delete(document, "apiVersion")
	delete(document, "kind")
	verdict := encode(withoutNulls(document))
	// A time beyond the year 9999, which Go could not read from JSON.
	return markIf(json.Unmarshal(text, object) != nil, orRefused) + verdict
}

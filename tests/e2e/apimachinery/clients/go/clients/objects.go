package main

import (
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	appsapply "k8s.io/client-go/applyconfigurations/apps/v1"
	coreapply "k8s.io/client-go/applyconfigurations/core/v1"
	metaapply "k8s.io/client-go/applyconfigurations/meta/v1"
)

func configMap(name, value string) *corev1.ConfigMap {
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": "go"}},
		Data:       map[string]string{"key": value},
		BinaryData: map[string][]byte{"raw": {0, 1, 255}},
	}
}

func (s *suite) basics() {
	_, err := s.client.CoreV1().Namespaces().Create(s.ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}, metav1.CreateOptions{})
	s.must(err, "namespace")
	maps := s.client.CoreV1().ConfigMaps(namespace)
	for i := range 5 {
		_, err := maps.Create(s.ctx, configMap(fmt.Sprintf("map-%d", i), "a"), metav1.CreateOptions{})
		s.must(err, "create")
	}
	one, err := maps.Get(s.ctx, "map-0", metav1.GetOptions{})
	s.must(err, "get")
	s.check(one.Kind == "" && string(one.BinaryData["raw"]) == "\x00\x01\xff", "%#v", one)
	one.Data["key"] = "b"
	two, err := maps.Update(s.ctx, one, metav1.UpdateOptions{})
	s.must(err, "update")
	s.check(two.ResourceVersion != one.ResourceVersion && two.UID == one.UID, "%#v", two.ObjectMeta)
	_, err = maps.Update(s.ctx, one, metav1.UpdateOptions{})
	s.check(apierrors.IsConflict(err), "an old version is taken: %v", err)

	options := metav1.ListOptions{Limit: 2, LabelSelector: "app=go"}
	seen := 0
	for pages := 1; ; pages++ {
		list, err := maps.List(s.ctx, options)
		s.must(err, "list")
		seen += len(list.Items)
		if options.Continue = list.Continue; options.Continue == "" {
			s.check(pages == 3 && seen == 5, "%d pages, %d items", pages, seen)
			break
		}
	}
	s.must(maps.DeleteCollection(s.ctx, metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: "app=go"}), "delete")
	_, err = maps.Get(s.ctx, "map-0", metav1.GetOptions{})
	s.check(apierrors.IsNotFound(err), "still there: %v", err)
}

func deployment(name string) *appsv1.Deployment {
	labels := map[string]string{"app": name}
	return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{
			Containers: []corev1.Container{{Name: "one", Image: "skiff/demo"}}}}}}
}

func (s *suite) patches() {
	deployments := s.client.AppsV1().Deployments(namespace)
	made, err := deployments.Create(s.ctx, deployment("web"), metav1.CreateOptions{})
	s.must(err, "create")
	s.check(*made.Spec.Replicas == 1 && made.Spec.Strategy.RollingUpdate.MaxSurge.StrVal == "25%", "no defaults: %#v", made.Spec)
	for kind, body := range map[types.PatchType]string{
		types.JSONPatchType:           `[{"op": "add", "path": "/metadata/annotations", "value": {"json": "yes"}}]`,
		types.MergePatchType:          `{"metadata": {"labels": {"merge": "yes"}}}`,
		types.StrategicMergePatchType: `{"spec": {"template": {"spec": {"containers": [{"name": "two", "image": "skiff/demo"}]}}}}`,
	} {
		_, err = deployments.Patch(s.ctx, "web", kind, []byte(body), metav1.PatchOptions{FieldManager: "patcher"})
		s.must(err, string(kind))
	}
	got, err := deployments.Get(s.ctx, "web", metav1.GetOptions{})
	s.must(err, "get")
	s.check(got.Annotations["json"] == "yes" && got.Labels["merge"] == "yes" && len(got.Spec.Template.Spec.Containers) == 2, "%#v", got)

	wish := appsapply.Deployment("web", namespace).WithSpec(appsapply.DeploymentSpec().WithReplicas(2))
	_, err = deployments.Apply(s.ctx, wish, metav1.ApplyOptions{FieldManager: "ours"})
	s.check(apierrors.IsConflict(err), "who created it has its defaults: %v", err)
	applied, err := deployments.Apply(s.ctx, wish, metav1.ApplyOptions{FieldManager: "ours", Force: true})
	s.must(err, "apply")
	s.check(*applied.Spec.Replicas == 2, "%d replicas", *applied.Spec.Replicas)
	_, err = deployments.Apply(s.ctx, appsapply.Deployment("web", namespace).WithSpec(appsapply.DeploymentSpec().WithReplicas(3)),
		metav1.ApplyOptions{FieldManager: "theirs"})
	s.check(apierrors.IsConflict(err) && apierrors.HasStatusCause(err, metav1.CauseTypeFieldManagerConflict), "no conflict: %v", err)
	ours, err := appsapply.ExtractDeployment(applied, "ours")
	s.must(err, "extract")
	s.check(*ours.Spec.Replicas == 2 && ours.Spec.Template == nil, "extracted: %#v", ours.Spec)

	pod := coreapply.Pod("lone", namespace).WithSpec(coreapply.PodSpec().WithContainers(coreapply.Container().WithName("c").WithImage("i")))
	_, err = s.client.CoreV1().Pods(namespace).Apply(s.ctx, pod, metav1.ApplyOptions{FieldManager: "ours"})
	s.must(err, "create by apply")
	status := coreapply.Pod("lone", namespace).WithStatus(coreapply.PodStatus().WithConditions(coreapply.PodCondition().
		WithType("example.com/Ready").WithStatus(corev1.ConditionTrue).WithLastTransitionTime(metav1.Now())))
	shown, err := s.client.CoreV1().Pods(namespace).ApplyStatus(s.ctx, status, metav1.ApplyOptions{FieldManager: "prober"})
	s.must(err, "apply of a status")
	s.check(len(shown.Status.Conditions) > 0, "no condition: %#v", shown.Status)
	owner := metaapply.OwnerReference().WithAPIVersion("apps/v1").WithKind("Deployment").WithName("web").WithUID(got.UID)
	_, err = s.client.CoreV1().Pods(namespace).Apply(s.ctx, pod.WithOwnerReferences(owner), metav1.ApplyOptions{FieldManager: "ours"})
	s.must(err, "apply of an owner")
	s.must(deployments.Delete(s.ctx, "web", metav1.DeleteOptions{}), "delete")
}

func (s *suite) watches() {
	maps := s.client.CoreV1().ConfigMaps(namespace)
	list, err := maps.List(s.ctx, metav1.ListOptions{})
	s.must(err, "list")
	initial := true
	watched, err := maps.Watch(s.ctx, metav1.ListOptions{SendInitialEvents: &initial, AllowWatchBookmarks: true,
		ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan})
	s.must(err, "watch")
	defer watched.Stop()
	for {
		event := <-watched.ResultChan()
		if event.Type != watch.Bookmark {
			s.check(event.Type == watch.Added, "%#v", event)
			continue
		}
		s.check(event.Object.(*corev1.ConfigMap).Annotations[metav1.InitialEventsAnnotationKey] == "true", "%#v", event.Object)
		break
	}
	_, err = maps.Create(s.ctx, configMap("seen", "1"), metav1.CreateOptions{})
	s.must(err, "create")
	_, err = maps.Update(s.ctx, configMap("seen", "2"), metav1.UpdateOptions{})
	s.must(err, "update")
	s.must(maps.Delete(s.ctx, "seen", metav1.DeleteOptions{}), "delete")
	later, err := maps.Watch(s.ctx, metav1.ListOptions{ResourceVersion: list.ResourceVersion, FieldSelector: "metadata.name=seen"})
	s.must(err, "watch")
	defer later.Stop()
	for _, events := range []watch.Interface{watched, later} {
		for _, want := range []watch.EventType{watch.Added, watch.Modified, watch.Deleted} {
			select {
			case event := <-events.ResultChan():
				object, ok := event.Object.(*corev1.ConfigMap)
				s.check(ok && event.Type == want && object.Name == "seen", "%s: %#v", want, event)
			case <-time.After(10 * time.Second):
				s.check(false, "no event %s", want)
			}
		}
	}
}

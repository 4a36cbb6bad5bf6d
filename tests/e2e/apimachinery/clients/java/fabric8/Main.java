// What Java programs do with a cluster through the fabric8 client, which watches over WebSocket.
// Usage: Main ADMIN-KUBECONFIG [KUBECONFIG...]
import io.fabric8.kubernetes.api.model.*;
import io.fabric8.kubernetes.client.*;
import io.fabric8.kubernetes.client.dsl.ExecWatch;
import io.fabric8.kubernetes.client.dsl.base.ResourceDefinitionContext;
import io.fabric8.kubernetes.client.extended.leaderelection.*;
import io.fabric8.kubernetes.client.extended.leaderelection.resourcelock.LeaseLock;
import io.fabric8.kubernetes.client.informers.SharedIndexInformer;
import java.io.ByteArrayOutputStream;
import java.nio.file.*;
import java.time.Duration;
import java.util.concurrent.*;

public class Main {
  static final int TIMEOUT_SECONDS = 90;

  static class Events<T> implements Watcher<T> {
    record Event<T>(String type, T object) {}

    final BlockingQueue<Event<T>> seen = new LinkedBlockingQueue<>();

    public void eventReceived(Action action, T object) {
      seen.add(new Event<>(action.name(), object));
    }

    public void onClose(WatcherException cause) {
      seen.add(new Event<>("closed: " + cause, null));
    }

    T next(String type) throws InterruptedException {
      Event<T> event = seen.take();
      check(event.type().equals(type), "want " + type + ", got " + event.type());
      return event.object();
    }
  }

  interface Step {
    void run() throws Exception;
  }

  static void check(boolean condition, String what) {
    if (!condition) throw new IllegalStateException(what);
  }

  // The client waits forever for a watch that the server does not upgrade.
  static void step(String name, Step step) {
    FutureTask<Void> task = new FutureTask<>(() -> {
      step.run();
      return null;
    });
    new Thread(task).start();
    try {
      task.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
      System.out.println("ok " + name);
    } catch (Exception problem) {
      System.out.println("FAIL " + name);
      problem.printStackTrace();
      System.exit(1);
    }
  }

  static KubernetesClient connect(String kubeconfig) throws Exception {
    String text = Files.readString(Path.of(kubeconfig));
    return new KubernetesClientBuilder()
        .withConfig(io.fabric8.kubernetes.client.Config.fromKubeconfig(text))
        .build();
  }

  static ConfigMap configMap(String name, String value) {
    return new ConfigMapBuilder().withNewMetadata().withName(name).withNamespace("default")
        .endMetadata().addToData("key", value).build();
  }

  static void watch(KubernetesClient client, String name, String value) throws Exception {
    Events<ConfigMap> events = new Events<>();
    var resource = client.resource(configMap(name, value));
    try (Watch watch = resource.watch(events)) {
      resource.create();
      check(events.next("ADDED").getData().get("key").equals(value), "the value differs");
      client.resource(configMap(name, "changed")).update();
      check(events.next("MODIFIED").getData().get("key").equals("changed"), "the new value differs");
      resource.withTimeout(TIMEOUT_SECONDS, TimeUnit.SECONDS).delete();  // waits with a watch
      events.next("DELETED");
    }
  }

  static void informer(KubernetesClient client) throws Exception {
    client.resource(configMap("before", "1")).create();
    try (SharedIndexInformer<ConfigMap> informer = client.configMaps().inNamespace("default").inform()) {
      check(informer.getStore().getByKey("default/before") != null, "the list is missing");
      client.resource(configMap("after", "2")).create();
      while (informer.getStore().getByKey("default/after") == null) Thread.sleep(20);
    }
  }

  static void customResources(KubernetesClient client) throws Exception {
    var boats = client.genericKubernetesResources(new ResourceDefinitionContext.Builder()
        .withGroup("x.io").withVersion("v1").withKind("Boat").withPlural("boats").withNamespaced(true)
        .build()).inNamespace("default");
    Events<GenericKubernetesResource> events = new Events<>();
    try (Watch watch = boats.watch(events)) {
      boats.resource(new GenericKubernetesResourceBuilder().withApiVersion("x.io/v1").withKind("Boat")
          .withNewMetadata().withName("dinghy").endMetadata().build()).create();
      check(events.next("ADDED").getMetadata().getName().equals("dinghy"), "another object");
    }
  }

  // The pod default/shell runs busybox.
  static void exec(KubernetesClient client) throws Exception {
    var pod = client.pods().inNamespace("default").withName("shell");
    pod.waitUntilReady(TIMEOUT_SECONDS, TimeUnit.SECONDS);
    ByteArrayOutputStream out = new ByteArrayOutputStream(), errors = new ByteArrayOutputStream();
    try (ExecWatch exec = pod.redirectingInput().writingOutput(out).writingError(errors)
        .exec("sh", "-c", "read word; echo $word; echo failed >&2; exit 3")) {
      exec.getInput().write("hello\n".getBytes());
      exec.getInput().flush();
      check(exec.exitCode().get() == 3, "another exit code");
      while (out.size() < 6 || errors.size() < 7) Thread.sleep(20);
    }
    check(out.toString().equals("hello\n") && errors.toString().equals("failed\n"), out + " " + errors);
  }

  static CompletableFuture<?> campaign(KubernetesClient client, String name, BlockingQueue<String> leaders) {
    return client.leaderElector().withConfig(new LeaderElectionConfigBuilder()
        .withName("test").withLock(new LeaseLock("default", "election", name)).withReleaseOnCancel(true)
        .withLeaseDuration(Duration.ofSeconds(60)).withRenewDeadline(Duration.ofSeconds(50))
        .withRetryPeriod(Duration.ofMillis(200))
        .withLeaderCallbacks(new LeaderCallbacks(() -> leaders.add(name), () -> {}, leader -> {}))
        .build()).build().start();
  }

  static void leaderElection(KubernetesClient client) throws Exception {
    BlockingQueue<String> leaders = new LinkedBlockingQueue<>();
    CompletableFuture<?> first = campaign(client, "first", leaders);
    check(leaders.take().equals("first"), "another leader");
    campaign(client, "second", leaders);
    var lease = client.leases().inNamespace("default").withName("election");
    for (int renewals = 0; renewals < 3; ++renewals) {
      var renewed = lease.get().getSpec().getRenewTime();
      while (lease.get().getSpec().getRenewTime().equals(renewed)) Thread.sleep(50);
    }
    check(leaders.isEmpty(), "two leaders");
    first.cancel(true);
    check(leaders.take().equals("second"), "no successor");
  }

  public static void main(String[] kubeconfigs) throws Exception {
    for (String kubeconfig : kubeconfigs) {
      step("kubeconfig " + kubeconfig, () -> {
        try (KubernetesClient client = connect(kubeconfig)) {
          client.configMaps().inNamespace("default").list();
        }
      });
    }
    KubernetesClient client = connect(kubeconfigs[0]);
    step("watch", () -> watch(client, "small", "value"));
    step("large non-ASCII event", () -> watch(client, "large", "\u20ac".repeat(200_000)));
    step("informer", () -> informer(client));
    step("custom resources", () -> customResources(client));
    step("exec", () -> exec(client));
    step("leader election", () -> leaderElection(client));
    System.exit(0);
  }
}

// An operator on the Java Operator SDK, for tests/upstream/java_operator.py. It keeps a ConfigMap
// for each Greeting, by server-side apply, and has a finalizer and leader election.
import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.Namespaced;
import io.fabric8.kubernetes.api.model.ObjectMetaBuilder;
import io.fabric8.kubernetes.client.CustomResource;
import io.fabric8.kubernetes.model.annotation.Group;
import io.fabric8.kubernetes.model.annotation.Version;
import io.javaoperatorsdk.operator.Operator;
import io.javaoperatorsdk.operator.api.config.LeaderElectionConfigurationBuilder;
import io.javaoperatorsdk.operator.api.reconciler.*;
import io.javaoperatorsdk.operator.api.reconciler.dependent.Dependent;
import io.javaoperatorsdk.operator.processing.dependent.kubernetes.CRUDKubernetesDependentResource;

public class Main {
  public static class Text {
    public String text;
  }

  @Group("example.test")
  @Version("v1")
  public static class Greeting extends CustomResource<Text, Text> implements Namespaced {}

  public static class Page extends CRUDKubernetesDependentResource<ConfigMap, Greeting> {
    @Override
    protected ConfigMap desired(Greeting greeting, Context<Greeting> context) {
      return new ConfigMapBuilder()
          .withMetadata(nameOf(greeting).build())
          .addToData("text", greeting.getSpec().text)
          .build();
    }
  }

  @Workflow(dependents = @Dependent(type = Page.class))
  @ControllerConfiguration(name = "greeter")
  public static class Greeter implements Reconciler<Greeting>, Cleaner<Greeting> {
    @Override
    public UpdateControl<Greeting> reconcile(Greeting greeting, Context<Greeting> context) {
      Greeting patch = new Greeting();
      patch.setMetadata(nameOf(greeting).build());
      patch.setStatus(greeting.getSpec());
      return UpdateControl.patchStatus(patch);
    }

    @Override
    public DeleteControl cleanup(Greeting greeting, Context<Greeting> context) {
      System.out.println("cleaned up " + greeting.getMetadata().getName());
      return DeleteControl.defaultDelete();
    }
  }

  static ObjectMetaBuilder nameOf(Greeting greeting) {
    return new ObjectMetaBuilder()
        .withName(greeting.getMetadata().getName())
        .withNamespace(greeting.getMetadata().getNamespace());
  }

  public static void main(String[] arguments) throws InterruptedException {
    var election = LeaderElectionConfigurationBuilder.aLeaderElectionConfiguration("greeter").build();
    Operator operator = new Operator(o -> o.withLeaderElectionConfiguration(election));
    operator.register(new Greeter());
    operator.start();
    Thread.currentThread().join();
  }
}

// Lists every kind through the official client's generated API classes, which fail if a response
// lacks a required field or has an unknown one. Prints "API-VERSION KIND" for each list with items.
// Usage: Main KUBECONFIG
import io.kubernetes.client.common.KubernetesListObject;
import io.kubernetes.client.openapi.*;
import io.kubernetes.client.openapi.apis.*;
import io.kubernetes.client.util.Config;
import java.io.File;
import java.lang.reflect.*;
import java.util.*;
import java.util.jar.*;

public class Main {
  static List<Class<?>> apiClasses() throws Exception {
    List<Class<?>> classes = new ArrayList<>();
    try (JarFile jar = new JarFile(new File(CoreV1Api.class.getProtectionDomain().getCodeSource().getLocation().toURI()))) {
      for (JarEntry entry : Collections.list(jar.entries())) {
        if (entry.getName().matches("io/kubernetes/client/openapi/apis/\\w+Api\\.class")) {
          classes.add(Class.forName(entry.getName().replace(".class", "").replace('/', '.')));
        }
      }
    }
    return classes;
  }

  public static void main(String[] arguments) throws Exception {
    ApiClient client = Config.fromConfig(arguments[0]).setReadTimeout(90_000);
    int failures = 0;
    for (Class<?> type : apiClasses()) {
      Object api = type.getConstructor(ApiClient.class).newInstance(client);
      for (Method method : type.getMethods()) {
        // Without parameters: in all namespaces, or of a cluster-scoped kind.
        if (!method.getName().startsWith("list") || method.getParameterCount() > 0) continue;
        Object request = method.invoke(api);
        try {
          var list = (KubernetesListObject) request.getClass().getMethod("execute").invoke(request);
          if (!list.getItems().isEmpty()) System.out.println(list.getApiVersion() + " " + list.getKind());
        } catch (InvocationTargetException failure) {
          // The client also has the alpha and beta versions.
          if (failure.getCause() instanceof ApiException refusal && refusal.getCode() == 404) continue;
          System.err.printf("%s.%s: %.300s%n", type.getSimpleName(), method.getName(), failure.getCause());
          ++failures;
        }
      }
    }
    new VersionApi(client).getCode().execute();
    new CoreApi(client).getAPIVersions().execute();
    new ApisApi(client).getAPIVersions().execute();
    new CoreV1Api(client).getAPIResources().execute();
    System.exit(failures == 0 ? 0 : 1);
  }
}

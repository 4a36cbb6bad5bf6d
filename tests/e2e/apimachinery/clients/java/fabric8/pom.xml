<!-- Only lists the dependencies of Main.java, which tests/e2e/lib/languages.py compiles. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.skiff</groupId>
  <artifactId>clients</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.fabric8</groupId>
      <artifactId>kubernetes-client</artifactId>
      <version>8.0.0</version>
    </dependency>
  </dependencies>
</project>

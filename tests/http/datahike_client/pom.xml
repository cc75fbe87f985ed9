<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>annals.tests</groupId>
  <artifactId>datahike-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <!-- Only the class path of check.clj. -->
  <dependencies>
    <dependency><groupId>org.clojure</groupId><artifactId>clojure</artifactId><version>1.12.8</version></dependency>
    <dependency><groupId>com.cognitect</groupId><artifactId>transit-clj</artifactId><version>1.2.372</version></dependency>
  </dependencies>
</project>

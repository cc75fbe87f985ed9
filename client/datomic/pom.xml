<!-- The class path of migrate.clj, and of the tests that run Datomic's client library. It builds nothing. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>annalsdb</groupId>
  <artifactId>datomic-class-path</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.clojure</groupId>
      <artifactId>clojure</artifactId>
      <version>1.12.8</version>
    </dependency>
    <dependency>
      <groupId>com.datomic</groupId>
      <artifactId>client-pro</artifactId>
      <version>1.0.77</version>
    </dependency>
    <dependency>
      <groupId>com.datomic</groupId>
      <artifactId>local</artifactId>
      <version>1.0.291</version>
    </dependency>
  </dependencies>
</project>

<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>annalsdb</groupId>
  <artifactId>annals-client</artifactId>
  <version>0.3.0</version>
  <name>Annals client</name>
  <description>The Java client of Annals, an immutable, time-aware Datalog database.</description>
  <licenses>
    <license><name>Apache-2.0</name><url>https://www.apache.org/licenses/LICENSE-2.0</url></license>
  </licenses>
  <developers><developer><name>The Annals authors</name></developer></developers>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <grpc.version>1.86.0</grpc.version>
    <opentelemetry.version>1.69.1</opentelemetry.version>
    <!-- A runtime rejects newer generated code, and the application chooses the runtime. This is gRPC's own version. -->
    <protoc.version>3.25.9</protoc.version>
    <output>${project.basedir}/../../target/clients/java/build</output>
    <!-- The tests are programs that `check` compiles and runs. -->
    <maven.test.skip>true</maven.test.skip>
  </properties>

  <dependencies>
    <!-- protobuf-java comes with grpc-protobuf. Declared here, it could displace the newer one of another library. -->
    <dependency>
      <groupId>io.grpc</groupId><artifactId>grpc-netty-shaded</artifactId><version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId><artifactId>grpc-protobuf</artifactId><version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>org.tomlj</groupId><artifactId>tomlj</artifactId><version>2.2.0</version>
    </dependency>
    <dependency>
      <groupId>org.pcollections</groupId><artifactId>pcollections</artifactId><version>5.0.0</version>
    </dependency>
    <dependency>
      <groupId>io.opentelemetry</groupId><artifactId>opentelemetry-api</artifactId><version>${opentelemetry.version}</version>
    </dependency>
  </dependencies>

  <build>
    <directory>${output}</directory>
    <resources>
      <resource>
        <directory>${project.basedir}/../..</directory>
        <includes><include>LICENSE</include></includes>
        <targetPath>META-INF</targetPath>
      </resource>
    </resources>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.7.0</version>
        <configuration>
          <rules><requireMavenVersion><version>3.10</version></requireMavenVersion></rules>
        </configuration>
        <executions><execution><goals><goal>enforce</goal></goals></execution></executions>
      </plugin>
      <plugin>
        <!-- Moves the messages into this library's package, so that they cannot clash with a program's own stubs. -->
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.2.0</version>
        <executions>
          <execution>
            <phase>initialize</phase>
            <goals><goal>run</goal></goals>
            <configuration>
              <target>
                <copy todir="${output}/proto" encoding="UTF-8">
                  <fileset dir="${project.basedir}/../../proto">
                    <include name="annals/v1/*.proto"/>
                    <exclude name="**/admin.proto"/><exclude name="**/feed.proto"/>
                    <exclude name="**/raft.proto"/><exclude name="**/segment.proto"/>
                  </fileset>
                  <filterchain>
                    <replacestring from='java_package = "annals.v1";'
                                   to='java_package = "annalsdb.internal";'/>
                  </filterchain>
                </copy>
              </target>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <groupId>io.github.ascopes</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>5.1.14</version>
        <configuration>
          <protoc>${protoc.version}</protoc>
          <sourceDirectories><directory>${output}/proto</directory></sourceDirectories>
        </configuration>
        <executions><execution><goals><goal>generate</goal></goals></execution></executions>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <!-- The generated messages fail two lints. `check` applies all of them to the other sources. -->
        <configuration><compilerArgs><arg>-Xlint:all,-fallthrough,-serial</arg><arg>-Werror</arg></compilerArgs></configuration>
      </plugin>
      <plugin><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version></plugin>
      <plugin><artifactId>maven-source-plugin</artifactId><version>3.5.0</version></plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.12.0</version>
        <configuration>
          <excludePackageNames>annalsdb.internal</excludePackageNames>
          <doclint>all,-missing</doclint>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>

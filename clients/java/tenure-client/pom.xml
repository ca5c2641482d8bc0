<?xml version="1.0" encoding="UTF-8"?>
<!-- The client. Its jar contains its dependencies under other names, so it conflicts with nothing. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.tenure</groupId>
    <artifactId>tenure-parent</artifactId>
    <version>0.1.0</version>
  </parent>
  <artifactId>tenure-client</artifactId>
  <description>Locks, elections, leases, caches and expiring maps on Tenure</description>

  <properties>
    <module.name>io.tenure</module.name>
    <maven.compiler.release>8</maven.compiler.release>
    <lint.release>17</lint.release>
    <errorprone.module>${errorprone.java8}</errorprone.module>
    <!-- The tests also run on Java 8, and JUnit 6 needs Java 17. -->
    <junit.version>5.14.5</junit.version>
    <grpc.version>1.86.0</grpc.version>
    <netty.version>4.2.22.Final</netty.version>
    <protobuf.version>4.37.1</protobuf.version>
    <spring.version>5.3.31</spring.version>
  </properties>

  <!-- They are optional, so that the other modules see only the jar, as users do. -->
  <dependencies>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty</artifactId>
      <version>${grpc.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-protobuf-lite</artifactId>
      <version>${grpc.version}</version>
      <optional>true</optional>
    </dependency>
    <!-- These replace the older Netty that gRPC asks for. Netty's BOM would stay in the POM that users get. -->
    <dependency>
      <groupId>io.netty</groupId>
      <artifactId>netty-codec-http2</artifactId>
      <version>${netty.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>io.netty</groupId>
      <artifactId>netty-handler-proxy</artifactId>
      <version>${netty.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>io.netty</groupId>
      <artifactId>netty-transport-native-unix-common</artifactId>
      <version>${netty.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>com.google.protobuf</groupId>
      <artifactId>protobuf-javalite</artifactId>
      <version>${protobuf.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>2.15.0</version>
      <optional>true</optional>
    </dependency>
    <!-- Only io.tenure.internal.spring uses these, in applications that have them. Spring 6 needs Java 17. -->
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-context</artifactId>
      <version>${spring.version}</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-tx</artifactId>
      <version>${spring.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <!-- Adds options to a copy of etcd's proto files. In the originals, they would move the classes that users generate. -->
      <plugin>
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.2.0</version>
        <executions>
          <execution>
            <phase>initialize</phase>
            <goals>
              <goal>run</goal>
            </goals>
            <configuration>
              <target>
                <copy todir="${project.build.directory}/proto" encoding="UTF-8">
                  <fileset dir="${project.basedir}/../../../crates/tenure-proto/proto"/>
                  <filterchain>
                    <replaceregex pattern="^package (etcdserverpb|authpb|mvccpb);"
                        replace='\0 option java_multiple_files = true; option java_package = "io.tenure.etcd";'/>
                  </filterchain>
                </copy>
              </target>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <!-- Downloads protoc. -->
      <plugin>
        <groupId>io.github.ascopes</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>5.1.14</version>
        <configuration>
          <protoc>${protobuf.version}</protoc>
          <liteOnly>true</liteOnly>
          <embedSourcesInClassOutputs>false</embedSourcesInClassOutputs>
          <ignoreProjectDependencies>true</ignoreProjectDependencies>
          <sourceDirectories>
            <sourceDirectory>${project.build.directory}/proto</sourceDirectory>
          </sourceDirectories>
          <includes>
            <include>etcd/{auth,authpb,header,kv,lease,mvccpb,watch}.proto</include>
            <include>tenure/v1/{leases,pools,transactions,upgrades}.proto</include>
          </includes>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>generate</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration>
          <!-- Otherwise, the next build would shade the shaded jar. -->
          <forceCreation>true</forceCreation>
        </configuration>
      </plugin>
      <!-- If the content changes, update src/main/resources/META-INF/NOTICE. -->
      <plugin>
        <artifactId>maven-shade-plugin</artifactId>
        <version>3.6.2</version>
        <configuration>
          <filters>
            <filter>
              <artifact>*:*</artifact>
              <excludes>
                <exclude>META-INF/MANIFEST.MF</exclude>
                <exclude>META-INF/INDEX.LIST</exclude>
                <exclude>META-INF/*.properties</exclude>
                <exclude>%regex[META-INF/(maven|native-image|proguard|versions)/.*]</exclude>
                <exclude>META-INF/services/reactor.*</exclude>
                <exclude>**/*.proto</exclude>
                <exclude>**/*.proto.bin</exclude>
                <!-- The client needs none of these. -->
                <exclude>%regex[(android|javax|org)/.*]</exclude>
                <exclude>com/google/thirdparty/**</exclude>
                <exclude>%regex[io/netty/handler/codec/(compression|rtsp|socks|socksx|spdy|http/multipart|http/websocketx)/.*]</exclude>
              </excludes>
            </filter>
            <filter>
              <artifact>com.google.*:*</artifact>
              <excludes>
                <exclude>META-INF/LICENSE</exclude>
              </excludes>
            </filter>
          </filters>
          <relocations>
            <relocation>
              <pattern>com.google.</pattern>
              <shadedPattern>io.tenure.shaded.com.google.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.grpc.</pattern>
              <shadedPattern>io.tenure.shaded.io.grpc.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.netty.</pattern>
              <shadedPattern>io.tenure.shaded.io.netty.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.perfmark.</pattern>
              <shadedPattern>io.tenure.shaded.io.perfmark.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.tenure.etcd.</pattern>
              <shadedPattern>io.tenure.shaded.etcd.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.tenure.v1.</pattern>
              <shadedPattern>io.tenure.shaded.v1.</shadedPattern>
            </relocation>
            <!-- Netty then finds none of the program's logging libraries, and uses java.util.logging. -->
            <relocation>
              <pattern>org.slf4j.</pattern>
              <shadedPattern>io.tenure.shaded.org.slf4j.</shadedPattern>
            </relocation>
            <relocation>
              <pattern>org.apache.</pattern>
              <shadedPattern>io.tenure.shaded.org.apache.</shadedPattern>
            </relocation>
          </relocations>
          <transformers>
            <transformer implementation="org.apache.maven.plugins.shade.resource.ServicesResourceTransformer"/>
            <transformer implementation="org.apache.maven.plugins.shade.resource.ManifestResourceTransformer"/>
          </transformers>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>shade</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <!-- The tests use the finished jar. -->
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <classesDirectory>${project.build.directory}/${project.build.finalName}.jar</classesDirectory>
          <classpathDependencyScopeExclude>compile+runtime</classpathDependencyScopeExclude>
          <properties>
            <configurationParameters>
              junit.jupiter.execution.parallel.enabled = true
              junit.jupiter.execution.parallel.mode.classes.default = concurrent
              junit.jupiter.execution.parallel.config.strategy = fixed
              junit.jupiter.execution.parallel.config.fixed.parallelism = 6
              junit.jupiter.execution.parallel.config.fixed.max-pool-size = 6
            </configurationParameters>
          </properties>
        </configuration>
        <executions>
          <execution>
            <id>default-test</id>
            <phase>integration-test</phase>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>

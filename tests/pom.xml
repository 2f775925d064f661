<?xml version="1.0" encoding="UTF-8"?>
<!-- The Apache ZooKeeper servers that tests/system compares zkd with. scripts/install-test-deps fetches their jars. -->
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zkd.tests</groupId>
  <artifactId>apache-servers</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <!-- One profile for each version of the server, with the libraries that its own release names. -->
  <profiles>
    <profile>
      <id>apache-3.8</id>
      <properties>
        <zookeeper.version>3.8.6</zookeeper.version>
        <jackson.version>2.15.2</jackson.version>
        <jetty.version>9.4.58.v20250814</jetty.version>
      </properties>
      <dependencies>
        <dependency>
          <groupId>org.eclipse.jetty</groupId>
          <artifactId>jetty-servlet</artifactId>
          <version>${jetty.version}</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>apache-3.9</id>
      <properties>
        <zookeeper.version>3.9.6</zookeeper.version>
        <jackson.version>2.22.2</jackson.version>
        <jetty.version>9.4.58.v20250814</jetty.version>
      </properties>
      <dependencies>
        <dependency>
          <groupId>org.eclipse.jetty</groupId>
          <artifactId>jetty-servlet</artifactId>
          <version>${jetty.version}</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>apache-3.10</id>
      <properties>
        <zookeeper.version>3.10.0</zookeeper.version>
        <jackson.version>2.22.3</jackson.version>
        <jetty.version>12.1.12</jetty.version>
      </properties>
      <dependencies>
        <dependency>
          <groupId>org.eclipse.jetty.ee10</groupId>
          <artifactId>jetty-ee10-servlet</artifactId>
          <version>${jetty.version}</version>
        </dependency>
        <!-- From 3.10 on, Netty is optional. TLS needs it, also between servers. -->
        <dependency>
          <groupId>io.netty</groupId>
          <artifactId>netty-handler</artifactId>
          <version>4.1.138.Final</version>
        </dependency>
        <dependency>
          <groupId>io.netty</groupId>
          <artifactId>netty-transport-native-epoll</artifactId>
          <version>4.1.138.Final</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>

  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId>
      <artifactId>zookeeper</artifactId>
      <version>${zookeeper.version}</version>
      <exclusions>
        <exclusion>
          <!-- The tests set levels as slf4j-simple takes them. -->
          <groupId>ch.qos.logback</groupId>
          <artifactId>logback-classic</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.13</version>
    </dependency>
    <!-- The server needs these at run time, but does not declare them for those who depend on it. Without JLine, which is
         not here, its shell prints the same whether or not it has a terminal. -->
    <dependency>
      <groupId>commons-cli</groupId>
      <artifactId>commons-cli</artifactId>
      <version>1.5.0</version>
    </dependency>
    <dependency>
      <groupId>io.dropwizard.metrics</groupId>
      <artifactId>metrics-core</artifactId>
      <version>4.1.12.1</version>
    </dependency>
    <dependency>
      <groupId>org.xerial.snappy</groupId>
      <artifactId>snappy-java</artifactId>
      <version>1.1.10.5</version>
    </dependency>
    <dependency>
      <groupId>com.fasterxml.jackson.core</groupId>
      <artifactId>jackson-databind</artifactId>
      <version>${jackson.version}</version>
    </dependency>
    <dependency>
      <groupId>org.eclipse.jetty</groupId>
      <artifactId>jetty-server</artifactId>
      <version>${jetty.version}</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.8.1</version>
      </plugin>
    </plugins>
  </build>
</project>

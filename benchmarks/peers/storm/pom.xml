<?xml version="1.0" encoding="UTF-8"?>
<!-- The Java side of the comparison with Apache Storm: our topologies, and every jar a real cluster needs.
     storm-server brings Nimbus and the supervisor, storm-client the worker, storm-shaded-deps a ZooKeeper server. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>rainband</groupId>
  <artifactId>storm-peer</artifactId>
  <version>1</version>
  <packaging>jar</packaging>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <storm.version>2.8.3</storm.version>
    <!-- set by the harness, so that nothing is built inside the source tree -->
    <peer.build.directory>target</peer.build.directory>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.storm</groupId>
      <artifactId>storm-client</artifactId>
      <version>${storm.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.storm</groupId>
      <artifactId>storm-server</artifactId>
      <version>${storm.version}</version>
    </dependency>
  </dependencies>
  <build>
    <directory>${peer.build.directory}</directory>
    <finalName>storm-peer</finalName>
    <resources>
      <resource>
        <!-- a ShellBolt starts its command in the directory unpacked from the jar's resources/ -->
        <directory>multilang</directory>
        <targetPath>resources</targetPath>
        <includes><include>*.py</include></includes>
      </resource>
    </resources>
  </build>
</project>

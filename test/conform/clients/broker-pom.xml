<?xml version="1.0" encoding="UTF-8"?>
<!-- Kafka's broker and storage tool alone, in the version of the property kafka.version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>vltava</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>parent-pom.xml</relativePath>
  </parent>
  <groupId>vltava.conform</groupId>
  <artifactId>broker</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka.version}</version>
    </dependency>
  </dependencies>
</project>

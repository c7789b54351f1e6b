<!-- The programs in Java that `make apps` runs: one profile for each folder. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zkboot</groupId>
  <artifactId>apps</artifactId>
  <version>0</version>
  <profiles>
    <profile>
      <id>curator</id>
      <dependencies>
        <dependency><groupId>org.apache.curator</groupId><artifactId>curator-recipes</artifactId><version>5.9.0</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>kafka</id>
      <dependencies>
        <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>3.9.1</version></dependency>
        <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>solr</id>
      <dependencies>
        <dependency><groupId>org.apache.solr</groupId><artifactId>solr-test-framework</artifactId><version>9.9.0</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>

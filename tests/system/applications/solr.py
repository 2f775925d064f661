"""SolrCloud: two Solr servers keep their collections, configurations and shard leaders in ZooKeeper."""

import io
import itertools
import json
import urllib.parse
import urllib.request
import zipfile
from typing import Any

from applications import maven
from applications.run import Application, Process, Run

VERSION = "9.10.1"
NODES = 2
COLLECTION = "orders"
REQUEST_SECONDS_MAX = 60

SOLR_XML = """<solr>
  <solrcloud>
    <str name="host">127.0.0.1</str>
    <int name="hostPort">${hostPort}</int>
    <str name="hostContext">solr</str>
    <bool name="genericCoreNodeNames">true</bool>
    <int name="zkClientTimeout">30000</int>
  </solrcloud>
</solr>
"""
CONFIGURATION = {
    "solrconfig.xml": """<config>
  <luceneMatchVersion>9.12</luceneMatchVersion>
  <schemaFactory class="ClassicIndexSchemaFactory"/>
  <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
  <requestHandler name="/select" class="solr.SearchHandler"/>
</config>
""",
    "schema.xml": """<schema name="orders" version="1.6">
  <fieldType name="string" class="solr.StrField"/>
  <fieldType name="long" class="solr.LongPointField" docValues="true"/>
  <field name="id" type="string" required="true"/>
  <field name="_version_" type="long"/>
  <uniqueKey>id</uniqueKey>
</schema>
""",
}


class Solr(Application):
    name = "solr"
    about = f"SolrCloud {VERSION}: documents and new collections"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path("solr", [f"org.apache.solr:solr-core:{VERSION}", f"org.apache.solr:solr-test-framework:{VERSION}"])
        return maven.compiled("solr", jars, "SolrNode.java")

    def start(self, run: Run) -> None:
        self.nodes = {port: self.start_node(run, port) for port in (run.port() for _ in range(NODES))}
        run.wait_for(lambda: len(run.servers.children("/solr/live_nodes")) == NODES, "a Solr server has not registered")
        archive = io.BytesIO()
        with zipfile.ZipFile(archive, "w") as files:
            for name, text in CONFIGURATION.items():
                files.writestr(name, text)
        self.ask("admin/configs", {"action": "UPLOAD", "name": COLLECTION}, archive.getvalue(), "application/octet-stream")
        self.ask("admin/collections", {"action": "CREATE", "name": COLLECTION, "numShards": 2, "replicationFactor": NODES,
                                       "collection.configName": COLLECTION})
        self.indexed: list[str] = []
        self.numbers = itertools.count()

    def start_node(self, run: Run, port: int) -> Process:
        home = run.directory / f"home-{port}"
        home.mkdir(exist_ok=True)
        (home / "solr.xml").write_text(SOLR_XML)
        command, *rest = maven.java(self.classes(), "512m", "SolrNode", home, str(port))
        return run.start(f"solr-{port}", [command, f"-DzkHost={run.servers.address}/solr", "-DcreateZkChroot=true",
                                          f"-Dsolr.log.dir={home}", *rest])

    def ask(self, path: str, parameters: dict[str, object], body: bytes | None = None, kind: str = "application/json") -> Any:
        """Asks the first Solr server that runs. An error in the answer is an OSError."""
        port = next(port for port, process in self.nodes.items() if process.is_running)
        request = urllib.request.Request(f"http://127.0.0.1:{port}/solr/{path}?{urllib.parse.urlencode({'wt': 'json', **parameters})}",
                                         body, {"Content-Type": kind})
        with urllib.request.urlopen(request, timeout=REQUEST_SECONDS_MAX) as answer:
            return json.load(answer)

    def work(self, run: Run) -> None:
        run.repeat("document", self.index_document, 0.02)
        run.repeat("collection", self.create_collection, 0.02)

    def index_document(self) -> None:
        number = str(next(self.numbers))
        self.ask(f"{COLLECTION}/update", {}, json.dumps([{"id": number}]).encode())
        self.indexed.append(number)
        found = self.ask(f"{COLLECTION}/get", {"id": number})
        assert found["doc"] and found["doc"]["id"] == number, f"document {number} was indexed, and Solr answers {found}"

    def create_collection(self) -> None:
        name = f"collection-{next(self.numbers)}"
        self.ask("admin/collections", {"action": "CREATE", "name": name, "numShards": 1, "collection.configName": COLLECTION})
        self.ask("admin/collections", {"action": "DELETE", "name": name})

    def exercise(self, run: Run) -> None:
        shards = json.loads(run.servers.data(f"/solr/collections/{COLLECTION}/state.json"))[COLLECTION]["shards"]
        leader = next(replica for replica in shards["shard1"]["replicas"].values() if replica.get("leader") == "true")
        port = int(leader["node_name"].partition(":")[2].partition("_")[0])
        with run.pause_of("document", "a Solr server that leads a shard is killed"):
            self.nodes[port].kill()
        self.nodes[port] = self.start_node(run, port)
        run.wait_for(lambda: len(run.servers.children("/solr/live_nodes")) == NODES, "the Solr server has not come back")

    def check(self, run: Run) -> None:
        self.ask(f"{COLLECTION}/update", {"commit": "true"}, b"[]")
        found = self.ask(f"{COLLECTION}/select", {"q": "*:*", "rows": 10 * len(self.indexed), "fl": "id"})
        missing = set(self.indexed) - {document["id"] for document in found["response"]["docs"]}
        assert not missing, f"{len(missing)} of {len(self.indexed)} documents are missing, such as {min(missing)}"

"""Systems that are built on ZooKeeper, run on zkd and on Apache ZooKeeper: the parts of scripts/test-applications.

    main            the command line, and the table at the end
    single_run      one system on one kind of servers, in a process of its own
    run             what happens in a run: leaders die and members restart while the system works; what a system gets for it
    servers         an ensemble of three zkd or three Apache servers
    work            counts what the system gets done, and knows the longest pause
    disconnections  counts the client connections that the system loses
    maven           finds the jars of a system and runs Java
    kafka, ...      one system each

To add a system, write a module with a subclass of `run.Application` and name the class in `main.APPLICATIONS`:

    class Example(Application):
        name = "example"
        about = "Example 1.2: two nodes elect a leader and share their orders"

        def install(self) -> None:                       # the only part with a network
            ...                                          # by pip, npm, apt-get download, or maven.class_path(...)

        def start(self, run: Run) -> None:               # returns when the system is ready
            run.start("node", ["example", "--zookeeper", run.servers.address])
            run.wait_for(self.is_ready, "the node does not answer")

        def work(self, run: Run) -> None:                # returns at once; the work goes on until `check`
            run.repeat("order", self.place_an_order)     # a function, called again and again, that fails if anything is wrong
            run.drive("driver", ["order"], [...])        # or a program that prints "done order" after each order

        def exercise(self, run: Run) -> None:            # optional: what else can happen, such as the death of a node
            with run.pause_of("order", "a node dies"):
                ...

        def check(self, run: Run) -> None:               # nothing that was acknowledged may be lost
            ...

The rest is done by `Application.play`: it starts and kills the ZooKeeper servers and measures. The logs of a run that
fails are kept.
"""

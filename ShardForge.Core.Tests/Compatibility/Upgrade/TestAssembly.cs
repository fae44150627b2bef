// A test mostly waits for one process at a time, which compiles the library as it starts. So two tests keep two CPUs busy.
[assembly: Parallelizable(ParallelScope.Fixtures)]
[assembly: LevelOfParallelism(2)]

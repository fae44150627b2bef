using System.Diagnostics;

namespace ShardForge.Tests.Processes;

/// <summary>Tests a host whose thread pool is exhausted. Each test uses its own process, because a process has only one pool.</summary>
[Category("Slow")]
[Category("Processes")]
internal sealed class BlockedPoolTests
{
    // On its own the runtime adds about eight threads a second to a blocked pool, far too few to serve these calls before they time out.
    [Test]
    public Task Writes_succeed_though_their_callers_block_every_thread_of_the_pool() => RunAsync("blocking", 600);

    // To a busy pool the runtime adds at most about one thread a second.
    [Test]
    public Task Writes_succeed_though_readers_occupy_every_pool_thread() => RunAsync("reading", Environment.ProcessorCount + 30);

    [Test]
    public Task Writes_succeed_though_the_host_computes_on_every_thread_of_the_pool() =>
        RunAsync("computing", Environment.ProcessorCount + 12);

    [Test]
    public Task Writes_succeed_though_scans_wait_for_a_silent_object_store() => RunAsync("silent", Environment.ProcessorCount + 30);

    // The pool cannot grow in this test.
    [TestCase("select count(*) from t where {0} = ''")]
    [TestCase("create index on t (({0}))")]
    public Task Writes_succeed_alongside_a_statement_with_slow_rows(string statement) => RunAsync(
        "statement", statement.Replace("{0}", "md5(repeat('x', case when id > 1100 then 2000000 + id end))", StringComparison.Ordinal));

    private static async Task RunAsync(string session, object task)
    {
        string directory = Directory.CreateTempSubdirectory("shardforge-blocked-").FullName;
        try
        {
            ProcessStartInfo start = new(NodeProcess.DotnetPath()) { RedirectStandardError = true, UseShellExecute = false };
            string host = Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll");
            foreach (string argument in new[] { "exec", host, session, directory, $"{task}" })
                start.ArgumentList.Add(argument);
            using Process process = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");

            // This only ends a hang. The process judges the writes itself, and its start alone takes seconds of CPU time.
            using CancellationTokenSource limit = new(TimeSpan.FromMinutes(5));
            try
            {
                string errors = await process.StandardError.ReadToEndAsync(limit.Token);
                await process.WaitForExitAsync(limit.Token);
                Assert.That(process.ExitCode, Is.Zero, $"writes that failed; the first: {errors}");
            }
            finally
            {
                if (!process.HasExited)
                    process.Kill();
            }
        }
        finally
        {
            Directory.Delete(directory, recursive: true);
        }
    }
}

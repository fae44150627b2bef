using System.Diagnostics;

namespace ShardForge.Tests.Processes;

/// <summary>
/// Tests a host that leaks all its file descriptors. It uses its own process, because the runtime might abort that process.
/// </summary>
[Category("Processes")]
internal sealed class DescriptorTests
{
    [Category("Slow")]
    [Test]
    [Platform("Linux")]
    public async Task Threads_start_and_the_node_continues_though_the_process_has_used_up_its_descriptors()
    {
        string directory = Directory.CreateTempSubdirectory("shardforge-descriptors-").FullName;
        try
        {
            ProcessStartInfo start = new("/bin/sh") { RedirectStandardError = true, UseShellExecute = false };
            foreach (string argument in new[]
            {
                "-c", "ulimit -n 400; exec \"$0\" \"$@\"", NodeProcess.DotnetPath(),
                "exec", Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll"), "descriptors", directory,
            })
            {
                start.ArgumentList.Add(argument);
            }

            using Process process = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");
            using CancellationTokenSource limit = new(TimeSpan.FromSeconds(240));
            try
            {
                string errors = await process.StandardError.ReadToEndAsync(limit.Token);
                await process.WaitForExitAsync(limit.Token);
                Assert.That(process.ExitCode, Is.Zero, errors);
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

using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using NUnit.Framework;
using NUnit.Framework.Interfaces;
using ShardForge.Storage;
using ShardForge.Tests.Processes;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>
/// Repeatedly kills a process that writes, flushes and compacts, with SIGKILL at a random time. What remains must be a prefix of the writes
/// that includes all acknowledged ones.
/// </summary>
/// <remarks>SHARDFORGE_ROUNDS sets the rounds for each compaction style. The times come from SHARDFORGE_SEED, which is printed.</remarks>
[Category("Seeded")]
[Category("Processes")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class LsmKillTests : IDisposable
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(60);
    private readonly string _directory = Directory.CreateTempSubdirectory("shardforge-lsm-kill-").FullName;
    private readonly int _rounds = ReadVariable("SHARDFORGE_ROUNDS") ?? 2;
    private readonly int _seed = ReadVariable("SHARDFORGE_SEED") ?? Environment.TickCount & 0xFFFFFF;

    /// <summary>An add-on engine to test in place of the LSM engine.</summary>
    internal AddOnEngine? Engine { get; init; }

    internal bool HasLog { get; init; } = true;

    public void Dispose()
    {
        if (TestContext.CurrentContext.Result.Outcome.Status == TestStatus.Failed)
            TestContext.Out.WriteLine($"kept: {_directory}");
        else
            Directory.Delete(_directory, recursive: true);
    }

    [Category("Slow")]
    [Test]
    public async Task A_killed_process_leaves_a_prefix_that_includes_all_acknowledged_writes([Values] LsmCompactionStyle style)
    {
        TestContext.Out.WriteLine(
            $"again: SHARDFORGE_SEED={_seed} SHARDFORGE_ROUNDS={_rounds} dotnet test --filter FullyQualifiedName~{nameof(LsmKillTests)}");
        Random random = new(_seed);
        IStorageEngineFactory factory = Engine is null ? StorageEngines.Lsm(StorageLoad.Options(style)) : StorageEngines.Parse(Engine.Name);
        long before = 0;
        for (int round = 0; round < _rounds; round++)
        {
            (long acknowledged, long tried) = await RunAndKillAsync(style, before + random.Next(1, 4000));
            await using IStorageEngine engine = await factory.OpenAsync(_directory);
            long last = StorageLoad.ReadCounter(engine);
            Assert.That(last, Is.InRange(acknowledged, Math.Max(acknowledged, tried)), $"round {round}: writes acknowledged and tried");
            Assert.That(StorageLoad.Compare(engine, last), Is.Null, $"round {round}, after write {last}");
            before = last;
        }

        Assert.That((await StorageEngines.VerifyAsync(_directory)).Damage, Is.Empty);
    }

    /// <returns>The last write that was acknowledged, and the last that may have begun.</returns>
    private async Task<(long Acknowledged, long Tried)> RunAndKillAsync(LsmCompactionStyle style, long killAt)
    {
        ProcessStartInfo start = new(DotnetPath()) { RedirectStandardOutput = true, RedirectStandardError = true, UseShellExecute = false };
        start.ArgumentList.Add("exec");
        Engine?.AddTo(start);
        foreach (string argument in new[] { Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll"), "storage",
            _directory, style.ToString(), HasLog.ToString() })
            start.ArgumentList.Add(argument);
        using Process process = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");
        try
        {
            long acknowledged = 0, tried = 0;
            bool killed = false;
            using CancellationTokenSource limit = new(s_patience);
            while (await process.StandardOutput.ReadLineAsync(limit.Token) is { } line)
            {
                // A line without its dot was cut off by the kill.
                string[] words = line.Split(' ');
                if (words[^1] != ".")
                    continue;
                long number = long.Parse(words[1], CultureInfo.InvariantCulture);
                if (words[0] == "ack")
                    acknowledged = number;
                else
                    tried = number;
                if (killed || acknowledged < killAt)
                    continue;
                process.Kill();
                killed = true;
            }

            Assert.That(killed, $"The process ended by itself: {await process.StandardError.ReadToEndAsync(limit.Token)}");
            await process.WaitForExitAsync(limit.Token);
            return (acknowledged, tried);
        }
        finally
        {
            if (!process.HasExited)
                process.Kill();
        }
    }

    private static int? ReadVariable(string name) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } text ? int.Parse(text, CultureInfo.InvariantCulture) : null;

    private static string DotnetPath()
    {
        string beside = Path.GetFullPath(Path
            .Combine(RuntimeEnvironment.GetRuntimeDirectory(), "..", "..", "..", OperatingSystem.IsWindows() ? "dotnet.exe" : "dotnet"));
        return File.Exists(beside) ? beside : "dotnet";
    }
}

using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Processes;

/// <summary>
/// A seeded operator does to real processes under traffic whatever one may do to a web service, and never administers the database. It
/// trusts readiness alone, starts nodes with wrong volumes and settings, and undoes that later.
/// <c>SHARDFORGE_OPERATOR_SECONDS</c> sets the least length of each run, and <c>SHARDFORGE_SEED</c> repeats its steps.
/// </summary>
[Category("Slow")]
[Platform(Exclude = "Win", Reason = "It sends Unix signals.")]
public sealed class RandomOperatorTests
{
    [Test]
    public async Task No_write_is_lost_and_graceful_steps_fail_no_request([Values] bool growsByJoin)
    {
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : 1;
        int seconds = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_OPERATOR_SECONDS"), out given) ? given : 60;
        await TestContext.Out.WriteLineAsync($"SHARDFORGE_SEED={seed}");
        TestLog log = new();
        try
        {
            await using Operator service = new(new Random(seed), growsByJoin, log);
            await service.RunAsync(TimeSpan.FromSeconds(seconds));
        }
        catch
        {
            log.Print();
            throw;
        }
    }

    /// <summary>The copies beyond the list are client nodes, or storage nodes with <c>Join</c>.</summary>
    private sealed class Operator(Random random, bool growsByJoin, TestLog log) : IAsyncDisposable
    {
        private const int CopiesMin = 3, CopiesMax = 8;

        private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("shardforge-operator-");
        private readonly int[] _ports = TestPorts.Free(CopiesMax);
        private readonly List<ServiceProcess> _copies = [], _alive = [];
        private readonly ConcurrentQueue<string> _orders = new(), _failures = new();
        private readonly HashSet<string> _clusterIds = [];
        private int _listed = CopiesMin, _runs;

        public async Task RunAsync(TimeSpan length)
        {
            await ScaleAsync(CopiesMin);
            (string Name, bool IsGraceful, Func<int, Task> Run)[] steps =
            [
                ("scale out", true, _ => ScaleAsync(random.Next(Math.Min(_copies.Count + 1, CopiesMax), CopiesMax + 1))),
                ("scale in", true, _ => ScaleAsync(random.Next(_listed, _copies.Count))),
                ("deploy", true, _ => DeployAsync()),
                ("overlap", true, OverlapAsync),
                ("kill", false, KillAsync),
                ("replace machines", false, ReplaceMachinesAsync),
                ("pause", false, PauseAsync),
                ("no volume", false, copy => ForgetVolumeAsync(copy % _listed)),
                ("another node's volume", false, copy => ErrAsync(copy % _listed, DirectoryOf((copy + 1) % _listed))),
                ("an old copy", false, copy => RestoreOldCopyAsync(copy % _listed)),
                ("a stranger's volume", false, copy => MountStrangerAsync(copy % _listed)),
                ("older settings", false, copy => UseOlderSettingsAsync(copy % _listed)),
            ];

            // Every step is taken at least once.
            Stopwatch clock = Stopwatch.StartNew();
            for (int turn = 0, taken = 0; clock.Elapsed < length || taken < steps.Length; turn = ++taken % steps.Length)
            {
                if (turn == 0)
                    random.Shuffle(steps);
                (string name, bool isGraceful, Func<int, Task> run) = steps[turn];
                int copy = random.Next(_copies.Count);
                log.Write($"---- {name}, n{copy}");
                await run(copy);
                await Task.WhenAll(_copies.Select(static each => each.UntilServingAsync()));
                await TestContext.Progress.WriteLineAsync(
                    $"{clock.Elapsed.TotalSeconds:0} s, {name}: {_copies.Count} copies, {_listed} listed, "
                    + $"{_orders.Count} orders, {_failures.Count} failed");
                if (isGraceful)
                    Assert.That(_failures, Is.Empty, name);
                _failures.Clear();
                await VerifyAsync();
            }

            await UntilHealthyAsync();
            await VerifyAsync();
        }

        public async ValueTask DisposeAsync()
        {
            await EndAsync([.. _alive]);
            _folder.Delete(recursive: true);
        }

        private async Task ScaleAsync(int count)
        {
            while (_copies.Count < count)
                _copies.Add(Start(_copies.Count));
            await StopAsync([.. _copies.Skip(count)]);
            _copies.RemoveRange(count, _copies.Count - count);
            await Task.WhenAll(_copies.Select(static copy => copy.UntilServingAsync()));
        }

        private async Task DeployAsync()
        {
            _listed = growsByJoin ? CopiesMin : random.Next(CopiesMin, _copies.Count + 1);
            for (int copy = _copies.Count - 1; copy >= 0; copy--)
            {
                await UntilReadyAsync();
                await StopAsync(_copies[copy]);
                _copies[copy] = Start(copy);
            }
        }

        private async Task OverlapAsync(int copy)
        {
            ServiceProcess old = _copies[copy];
            await (_copies[copy] = Start(copy)).UntilServingAsync();
            await StopAsync(old);

            // The new process serves before it has opened the directory, so serving does not show that the node is back.
            await UntilAsync(status => !status.Contains($"Node n{copy} is not connected", StringComparison.Ordinal));
        }

        private async Task KillAsync(int copy)
        {
            await EndAsync(_copies[copy]);
            _copies[copy] = Start(copy);
        }

        private async Task ReplaceMachinesAsync(int first)
        {
            // A storage node that was scaled in is down, and not ready, until the others have rebuilt its replicas.
            await (growsByJoin ? UntilHealthyAsync() : Task.CompletedTask);
            foreach (int copy in Enumerable.Range(first, CopiesMin).Select(each => each % _listed))
            {
                await UntilReadyAsync();
                await EndAsync(_copies[copy]);
                Directory.Delete(DirectoryOf(copy), recursive: true);
                _copies[copy] = Start(copy);
            }
        }

        /// <summary>Starts a node without its volume, and sometimes while another node is down.</summary>
        private async Task ForgetVolumeAsync(int copy)
        {
            await UntilReadyAsync();
            int? down = random.Next(2) == 0 ? (copy + 1) % _listed : null;
            if (down is { } other)
                await EndAsync(_copies[other]);
            await ErrAsync(copy, NewFolder(), beforeUndo: () =>
            {
                if (down is { } back)
                    _copies[back] = Start(back);
            });
        }

        private async Task RestoreOldCopyAsync(int copy)
        {
            await UntilReadyAsync();
            await EndAsync(_copies[copy]);
            string old = NewFolder();
            foreach (string file in Directory.EnumerateFiles(DirectoryOf(copy), "*", SearchOption.AllDirectories))
            {
                string target = Path.Combine(old, Path.GetRelativePath(DirectoryOf(copy), file));
                Directory.CreateDirectory(Path.GetDirectoryName(target)!);
                File.Copy(file, target);
            }

            await (_copies[copy] = Start(copy)).UntilServingAsync();
            await UntilReadyAsync();
            await ErrAsync(copy, old);
        }

        private async Task MountStrangerAsync(int copy)
        {
            string stranger = NewFolder();
            await using (ServiceProcess alone = new([$"{++_runs}", $"n{copy}", stranger, "alone"], static _ => { }, static _ => { }, log))
                await alone.UntilServingAsync();
            await UntilReadyAsync();
            await ErrAsync(copy, stranger);
        }

        private Task UseOlderSettingsAsync(int copy) =>
            ErrAsync(copy, DirectoryOf(copy), random.Next(2) == 0 ? ["alone"] : ["list", ListOf(random.Next(1, _listed))]);

        /// <summary>Runs a node with a wrong directory or wrong settings for a while. Whatever it acknowledges counts.</summary>
        private async Task ErrAsync(int copy, string directory, string[]? settings = null, Action? beforeUndo = null)
        {
            await EndAsync(_copies[copy]);
            ServiceProcess mistaken = Start(copy, directory, settings);
            await mistaken.WatchAsync(TimeSpan.FromSeconds(random.Next(5, 15)));
            await EndAsync(mistaken);
            beforeUndo?.Invoke();

            // A directory that was replaced meanwhile refuses to open until the others have every shard, and is then restarted.
            for (int starts = 1; !await (_copies[copy] = Start(copy)).ServesAsync(); starts++)
                Assert.That(starts, Is.LessThan(10), "the node does not return");
        }

        private string NewFolder() => _folder.CreateSubdirectory($"volume-{++_runs}").FullName;

        private async Task PauseAsync(int copy)
        {
            await _copies[copy].SignalAsync("STOP");
            await Task.Delay(random.Next(500, 10_000));
            await _copies[copy].SignalAsync("CONT");
        }

        private async Task UntilReadyAsync()
        {
            await HealthWaits.EventuallyAsync(
                async () => (await Task.WhenAll(_copies.Select(static copy => copy.IsReadyAsync()))).All(static isReady => isReady),
                "all copies to be ready");
        }

        private Task UntilHealthyAsync() => UntilAsync(static status => status.Split(' ')[1] == nameof(ClusterHealth.Healthy));

        private async Task UntilAsync(Func<string, bool> holds)
        {
            Stopwatch waited = Stopwatch.StartNew();
            while (Array.Find(await AskStatusAsync(), status => !holds(status)) is { } other)
            {
                Assert.That(waited.Elapsed, Is.LessThan(2 * HealthWaits.Patience), $"somebody would have to step in: {other}");
                await Task.Delay(500);
            }
        }

        private Task<string[]> AskStatusAsync() => Task.WhenAll(_copies.Select(static copy => copy.AskAsync("status")));

        private async Task VerifyAsync()
        {
            _clusterIds.UnionWith((await AskStatusAsync()).Select(static status => status.Split(' ')[0]));
            Assert.That(_clusterIds, Has.Count.EqualTo(1), "a second cluster has formed");
            string[] acknowledged = [.. _orders];
            string found = await _copies[random.Next(_copies.Count)].AskAsync("orders");
            Assert.That(acknowledged.Except(found.Split(' ')), Is.Empty, "acknowledged orders are lost");
        }

        private ServiceProcess Start(int copy, string? directory = null, string[]? settings = null)
        {
            settings ??= growsByJoin && copy >= _listed
                ? ["join", AddressOf(copy), .. Enumerable.Range(0, _listed).Select(AddressOf)] : ["list", ListOf(_listed)];
            directory ??= DirectoryOf(copy);
            _alive.Add(new([$"{++_runs}", $"n{copy}", directory, .. settings], _orders.Enqueue, _failures.Enqueue, log));
            return _alive[^1];
        }

        private string ListOf(int count) => string.Join(',', Enumerable.Range(0, count).Select(each => $"n{each}={AddressOf(each)}"));

        private async Task StopAsync(params ServiceProcess[] processes)
        {
            await Task.WhenAll(processes.Select(static process => process.StopAsync()));
            await EndAsync(processes);
        }

        private async Task EndAsync(params ServiceProcess[] processes)
        {
            foreach (ServiceProcess process in processes.Where(_alive.Remove))
                await process.DisposeAsync();
        }

        private string AddressOf(int copy) => $"127.0.0.1:{_ports[copy]}";

        private string DirectoryOf(int copy) => Path.Combine(_folder.FullName, $"n{copy}");
    }
}

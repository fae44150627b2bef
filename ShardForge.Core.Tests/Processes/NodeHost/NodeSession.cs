using System.Globalization;
using System.Text;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Testing;

namespace ShardForge.Tests.Processes;

/// <summary>Executes command lines from the parent process. Each output line ends with a dot, so that a torn line is recognised.</summary>
/// <remarks><code>
/// (open)                      -> ready .
/// write {writers} {first}     -> try {writer} {number} .  before, and  ack {writer} {number} .  after each acknowledged put, until stopped
/// stop                        -> stopped .
/// dump                        -> has {key} {number} .     for each key, read by scan and by get;  then  end {keys} .
/// partition {milliseconds}    -> done .                   after the links to all peers have been silent for that time
/// split {number}              -> done .                   after the shard at that position, modulo their count, has been split
/// fill                        fills the heap and frees it again; answers "done"
/// throw {loop|pool|thread}    throws at the top of such a stack of the library; answers "done"
/// live                        answers with the result of the liveness check
/// exit                        the process ends, the node closed
/// </code>
/// Writer w of node n puts the numbers first, first + 1, ... in turn under the keys <c>n/w/{number modulo 32}</c>, with a value that
/// <see cref="NumberedValue"/> makes of key and number. So a key's number only rises, and a parent that has seen an ack knows the least it
/// may hold.
/// </remarks>
internal sealed class NodeSession(ShardForgeCluster node, TextWriter output) : IAsyncDisposable
{
    private const int KeysPerWriter = 32;
    private readonly Lock _outputGate = new();
    private readonly List<Task> _writers = [];
    private CancellationTokenSource _stop = new();

    /// <summary>Holds up the links to the node's peers, or is null if the node uses plain sockets.</summary>
    public ProcessPause? Links { get; init; }

    public async Task RunAsync(TextReader input)
    {
        Say("ready");
        while (await input.ReadLineAsync() is { } line)
        {
            string[] words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries);
            switch (words.Length == 0 ? "" : words[0])
            {
                case "write":
                    StartWriters(int.Parse(words[1], CultureInfo.InvariantCulture), long.Parse(words[2], CultureInfo.InvariantCulture));
                    break;
                case "stop":
                    await StopWritersAsync();
                    Say("stopped");
                    break;
                case "dump":
                    await DumpAsync();
                    break;
                case "partition":
                    Links!.Begin();
                    await Task.Delay(int.Parse(words[1], CultureInfo.InvariantCulture));
                    Links.End();
                    Say("done");
                    break;
                case "split":
                    IReadOnlyList<ShardGroupStatus> shards = node.GetStatus().Shards;
                    await node.SplitShardAsync(shards[int.Parse(words[1], CultureInfo.InvariantCulture) % shards.Count].ShardId);
                    Say("done");
                    break;
                case "fill":
                    HeapFiller.Run();
                    Say("done");
                    break;
                case "throw":
                    Throw(words[1]);
                    Say("done");
                    break;
                case "live":
                    await CheckLivenessAsync();
                    break;
                case "exit":
                    return;
                default:
                    throw new ArgumentException($"'{line}' is not a command.");
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        await StopWritersAsync();
        _stop.Dispose();
    }

    private static void Throw(string place)
    {
        void Fail(object? state) => throw new InvalidOperationException($"A planned fault on the {place}.");

        if (place == "thread")
            LastResort.NewThread("planned", () => Fail(null)).Start();
        else
            EventLoop.Queue(Fail, state: null, place == "loop" ? EventLoop.Main : null);
    }

    private async Task CheckLivenessAsync()
    {
        NodeLivenessCheck check = new(node);
        HealthCheckContext context = new() { Registration = new("live", check, failureStatus: null, tags: null) };
        HealthCheckResult result = await check.CheckHealthAsync(context);
        Say($"{result.Status} {result.Description} {LastResort.Last?.StackTrace}".ReplaceLineEndings(" "));
    }

    private void StartWriters(int writerCount, long first)
    {
        _stop.Dispose();
        _stop = new CancellationTokenSource();
        for (int writer = 0; writer < writerCount; writer++)
            _writers.Add(WriteAsync(writer, first, _stop.Token));
    }

    private async Task StopWritersAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_writers);
        _writers.Clear();
    }

    private async Task WriteAsync(int writer, long first, CancellationToken stop)
    {
        await Task.Yield();
        for (long number = first; !stop.IsCancellationRequested; number++)
        {
            string key = $"{node.NodeId}/{writer}/{number % KeysPerWriter}";
            byte[] keyBytes = Encoding.UTF8.GetBytes(key), value = NumberedValue.Encode(key, number);
            Say($"try {writer} {number}");
            if (!await PutUntilAcknowledgedAsync(keyBytes, value, stop))
                return;
            Say($"ack {writer} {number}");
        }
    }

    /// <summary>
    /// Retries a put until it is acknowledged. No other writer uses the key, so a retry after an unknown outcome is safe.
    /// </summary>
    /// <returns>False if the writer was stopped before the acknowledgement. The put may still have happened.</returns>
    private async Task<bool> PutUntilAcknowledgedAsync(byte[] key, byte[] value, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await node.PutAsync(key, value, cancellationToken: CancellationToken.None);
                return true;
            }
            catch (ShardForgeException error) when (error.IsTransient || error is OutcomeUnknownException)
            {
                Say($"failed {error.GetType().Name}");
            }
            catch (Exception error)
            {
                // This writer ends here, so tell the parent why.
                Say($"failed {error.GetType().Name}:{error.Message.ReplaceLineEndings(" ").Replace(' ', '_')}");
                throw;
            }
        }

        return false;
    }

    private async Task DumpAsync()
    {
        int count = 0;
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(KeyRange.All))
        {
            string key = Encoding.UTF8.GetString(entry.Key);
            byte[]? value = await node.GetAsync(entry.Key);
            bool isWhole = value is not null && value.AsSpan().SequenceEqual(entry.Value);
            Say($"has {key} {(isWhole && NumberedValue.TryDecode(key, entry.Value, out long number) ? number : -1)}");
            count++;
        }

        Say($"end {count}");
    }

    private void Say(string words)
    {
        lock (_outputGate)
        {
            output.Write($"{words} .\n");
            output.Flush();
        }
    }
}

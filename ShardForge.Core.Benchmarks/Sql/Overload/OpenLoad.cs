using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>An open-loop load: requests arrive at a fixed rate, whatever the answers do.</summary>
/// <remarks>
/// A request is a transaction that adds up 200 rows and updates three. It takes a free connection, and fails if there is none. An attempt
/// that has no answer after a second closes its connection, and the next one connects again. There are three attempts, without a pause.
/// </remarks>
/// <param name="servers">The servers, which get equal shares of the connections.</param>
/// <param name="isBatched">Whether a request is one round trip, and not five.</param>
internal sealed class OpenLoad(SqlServers servers, bool isBatched) : IDisposable
{
    public const int Rows = 100_000;

    private const int Attempts = 3;
    private const string Sum = "select sum(balance) from accounts where id >= $1 and id < $1 + 200";
    private const string Update = "update accounts set balance = balance + 1 where id = $1";

    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(1);

    private readonly ConcurrentQueue<Slot> _free = new();
    private readonly ConcurrentQueue<Slot> _drained = new();
    private readonly ConcurrentDictionary<string, int> _failures = new();
    private readonly Dictionary<int, int> _slotsByPort = [];
    private volatile int _drainedPort;

    /// <summary>The failed attempts since the last look, by their SQLSTATE or cause.</summary>
    public string TakeFailures()
    {
        string text = string.Join(", ", _failures.OrderBy(static each => each.Key, StringComparer.Ordinal)
            .Select(static each => $"{each.Value:N0} {each.Key}"));
        _failures.Clear();
        return text;
    }

    public async Task ConnectAsync(int connections)
    {
        for (int i = 0; i < connections; i++)
        {
            Slot slot = new(servers.Ports[i % servers.Ports.Count]) { Connection = new() };
            await slot.Connection.OpenAsync(slot.Port, servers.User);
            _slotsByPort[slot.Port] = _slotsByPort.GetValueOrDefault(slot.Port) + 1;
            _free.Enqueue(slot);
        }
    }

    /// <summary>Sends a node no requests during some work, as a load balancer does. A load must be offered meanwhile.</summary>
    public async Task WithoutAsync(int node, Func<Task> work)
    {
        _drainedPort = servers.Ports[node];
        while (_drained.Count < _slotsByPort[_drainedPort])
            await Task.Delay(10);
        foreach (Slot slot in _drained)
            slot.Connection?.Dispose();
        await work();
        _drainedPort = 0;
        while (_drained.TryDequeue(out Slot? slot))
        {
            slot.Connection = new();
            await slot.Connection.OpenAsync(slot.Port, servers.User);
            _free.Enqueue(slot);
        }
    }

    /// <summary>Returns the requests a second that some clients get through if each waits for its answer.</summary>
    public async Task<double> MeasureCapacityAsync(int clients, TimeSpan duration)
    {
        Stopwatch watch = Stopwatch.StartNew();
        int[] counts = await Task.WhenAll(Enumerable.Range(0, clients).Select(async _ =>
        {
            int count = 0;
            while (watch.Elapsed < duration && _free.TryDequeue(out Slot? slot))
            {
                count += await AttemptAsync(slot, TimeSpan.FromMinutes(1)) ? 1 : 0;
                _free.Enqueue(slot);
            }

            return count;
        }));
        return counts.Sum() / watch.Elapsed.TotalSeconds;
    }

    /// <summary>Offers one rate after the other, and returns what became of each request.</summary>
    public Task<Answer[]> OfferAsync(params (double PerSecond, TimeSpan Duration)[] phases) => OfferAsync(until: null, phases);

    /// <summary>Offers a rate until some work has ended.</summary>
    public Task<Answer[]> OfferAsync(double perSecond, Task until) => OfferAsync(until, [(perSecond, TimeSpan.FromHours(1))]);

    public void Dispose()
    {
        foreach (Slot slot in _free)
            slot.Connection?.Dispose();
    }

    private async Task<Answer[]> OfferAsync(Task? until, (double PerSecond, TimeSpan Duration)[] phases)
    {
        Stopwatch watch = Stopwatch.StartNew();
        List<Task<Answer>> requests = [];
        await Task.Factory.StartNew(Pace, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        return await Task.WhenAll(requests);

        void Pace()
        {
            TimeSpan due = default, end = default;
            foreach ((double perSecond, TimeSpan duration) in phases)
            {
                for (end += duration; due < end && until?.IsCompleted != true; due += TimeSpan.FromSeconds(1 / perSecond))
                {
                    while (watch.Elapsed < due)
                        Thread.Sleep(2);
                    requests.Add(RequestAsync(due, watch));
                }
            }
        }
    }

    private async Task<Answer> RequestAsync(TimeSpan due, Stopwatch watch)
    {
        Slot? slot;
        while (_free.TryDequeue(out slot) && slot.Port == _drainedPort)
            _drained.Enqueue(slot);
        if (slot is null)
            return new(due, AnsweredAt: null);
        bool isAnswered = false;
        for (int attempt = 0; attempt < Attempts && !isAnswered; attempt++)
            isAnswered = await AttemptAsync(slot, s_patience);
        _free.Enqueue(slot);
        return new(due, isAnswered ? watch.Elapsed : null);
    }

    private async Task<bool> AttemptAsync(Slot slot, TimeSpan patience)
    {
        using CancellationTokenSource limit = new(patience);
        bool logsIn = slot.Connection is null;
        WireConnection connection = slot.Connection ??= new();
        string? failure;
        try
        {
            await using CancellationTokenRegistration clock = limit.Token.Register(connection.GiveUp);
            failure = logsIn ? await connection.OpenAsync(slot.Port, servers.User) : null;
            logsIn = failure is not null;
            failure ??= await RunAsync(connection);
            if (failure is not (null or WireConnection.Closed) && connection.IsInTransaction)
                await connection.RunAsync([("rollback", null)]);
        }
        catch (Exception error) when (error is SocketException or ObjectDisposedException)
        {
            failure = WireConnection.Closed;
        }

        if (limit.IsCancellationRequested)
            failure = logsIn ? "logins given up" : "requests given up";
        if (limit.IsCancellationRequested || failure == WireConnection.Closed)
        {
            connection.Dispose();
            slot.Connection = null;
        }

        if (failure is not null)
            _failures.AddOrUpdate(failure, 1, static (_, count) => count + 1);
        return failure is null;
    }

    // The rows are updated in the order of their keys, so there is no deadlock.
    private async ValueTask<string?> RunAsync(WireConnection connection)
    {
        (string, int?) sum = (Sum, Random.Shared.Next(Rows - 200));
        return isBatched ? await connection.RunAsync([sum, Change(0), Change(1), Change(2)])
            : await connection.RunAsync([("begin", null), sum]) ?? await connection.RunAsync([Change(0)])
            ?? await connection.RunAsync([Change(1)]) ?? await connection.RunAsync([Change(2)])
            ?? await connection.RunAsync([("commit", null)]);

        static (string, int?) Change(int third) => (Update, (third * (Rows / 3)) + Random.Shared.Next(Rows / 3));
    }

    /// <summary>When a request arrived, and when an attempt got its answer in time, if any did.</summary>
    internal readonly record struct Answer(TimeSpan ArrivedAt, TimeSpan? AnsweredAt);

    private sealed class Slot(int port)
    {
        public int Port => port;

        public WireConnection? Connection { get; set; }
    }
}

using System.Diagnostics;
using Npgsql;

namespace ShardForge.Benchmarks.Replication.CatchUp;

/// <summary>Clients that overwrite rows with random bytes as fast as they can, and move to the next node after an error.</summary>
internal sealed class RowWriters : IAsyncDisposable
{
    public const int RowBytes = 1_000;

    private const int RowsPerStatement = 50;

    private readonly CancellationTokenSource _stop = new();
    private readonly Lock _gate = new();
    private readonly Task _running;
    private long _bytes, _answeredAt = Stopwatch.GetTimestamp(), _newestSend;
    private TimeSpan _longestGap;

    public RowWriters(int count, int rows, int[] ports) =>
        _running = Task.WhenAll(Enumerable.Range(0, count).Select(writer => Task.Run(() => WriteAsync(writer, rows, ports))));

    /// <summary>The bytes of the rows that were acknowledged.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    public static NpgsqlConnection Connect(int port) =>
        new($"Host=127.0.0.1;Port={port};Username=shardforge;Database=postgres;Pooling=false;Timeout=60;Command Timeout=0");

    /// <summary>Returns the longest time without an acknowledged write since the previous call.</summary>
    public TimeSpan TakeLongestGap()
    {
        lock (_gate)
        {
            TimeSpan open = Stopwatch.GetElapsedTime(_answeredAt), longest = open > _longestGap ? open : _longestGap;
            _longestGap = TimeSpan.Zero;
            return longest;
        }
    }

    /// <summary>Whether a write that was sent after a <see cref="Stopwatch"/> time has been acknowledged.</summary>
    public bool HasWrittenSince(long moment) => Volatile.Read(ref _newestSend) > moment;

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running;
        _stop.Dispose();
    }

    private async Task WriteAsync(int writer, int rows, int[] ports)
    {
        Random random = new(writer + Environment.TickCount);
        byte[] bodies = new byte[RowsPerStatement * RowBytes];
        for (int node = writer; !_stop.IsCancellationRequested; node++)
        {
            try
            {
                await using NpgsqlConnection connection = Connect(ports[node % ports.Length]);
                await connection.OpenAsync();
                while (!_stop.IsCancellationRequested)
                {
                    random.NextBytes(bodies);
                    await using NpgsqlCommand update = new($"update t set body = substr($2, (id - $1) * {RowBytes} + 1, {RowBytes}) "
                        + $"where id >= $1 and id < $1 + {RowsPerStatement}", connection);
                    update.Parameters.AddWithValue(random.Next(rows / RowsPerStatement) * RowsPerStatement);
                    update.Parameters.AddWithValue(bodies);
                    long sentAt = Stopwatch.GetTimestamp();
                    Note(await update.ExecuteNonQueryAsync(), sentAt);
                }
            }
            catch (NpgsqlException error) when (error is not PostgresException { SqlState: ['4', '2', ..] or ['0', 'A', ..] })
            {
                await Task.Delay(50);
            }
        }
    }

    private void Note(int rows, long sentAt)
    {
        lock (_gate)
        {
            TimeSpan gap = Stopwatch.GetElapsedTime(_answeredAt);
            (_longestGap, _answeredAt) = (gap > _longestGap ? gap : _longestGap, Stopwatch.GetTimestamp());
            (_bytes, _newestSend) = (_bytes + ((long)rows * RowBytes), Math.Max(_newestSend, sentAt));
        }
    }
}

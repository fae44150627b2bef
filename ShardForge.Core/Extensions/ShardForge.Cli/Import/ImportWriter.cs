using System.Diagnostics;
using ShardForge.Admin;

namespace ShardForge.Cli.Import;

/// <summary>Writes the entries of an import in batches. Puts are idempotent, so a batch with an unknown outcome is retried.</summary>
internal sealed class ImportWriter(IClusterAdmin admin, Session session)
{
    private const int BatchEntriesMax = 1_000, BatchBytesMax = 1024 * 1024;

    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(30), s_pause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan s_progressInterval = TimeSpan.FromSeconds(1);

    private long _toldAt = Stopwatch.GetTimestamp();

    public long Count { get; private set; }

    /// <summary>The line up to which all entries have been written.</summary>
    public int LastLine { get; private set; }

    public async Task RunAsync(IAsyncEnumerable<ImportRow> entries, CancellationToken cancellationToken)
    {
        WriteBatch batch = new();
        int batchBytes = 0, line = 0;
        try
        {
            await foreach (ImportRow row in entries.WithCancellation(cancellationToken))
            {
                int rowBytes = row.Key.Length + row.Value.Length;
                if (batch.Count > 0 && (batch.Count == BatchEntriesMax || batchBytes + rowBytes > BatchBytesMax))
                {
                    await WriteAsync(batch, line, cancellationToken);
                    (batch, batchBytes) = (new WriteBatch(), 0);
                }

                Add(batch, row);
                batchBytes += rowBytes;
                line = row.Line;
            }

            await WriteAsync(batch, line, cancellationToken);
        }
        catch (Exception error)
        {
            bool isRefused = error is ArgumentException or LimitExceededException;
            string rest = isRefused ? $"The batch up to line {line} was refused" : $"Those up to line {line} may have been written too";
            await session.TellAsync($"{Count:N0} entries were imported, all up to line {LastLine}. {rest}.");
            await session.TellAsync($"To go on: --from {LastLine + 1}.");
            throw;
        }
    }

    // An entry that has expired since the export is skipped, as it is gone from the source too.
    private void Add(WriteBatch batch, ImportRow row)
    {
        TimeSpan? life = row.ExpiresAt - session.Console.Time.GetUtcNow();
        if (life is null)
            batch.Put(row.Key, row.Value);
        else if (life > TimeSpan.Zero)
            batch.Put(row.Key, row.Value, life.Value);
    }

    private async Task WriteAsync(WriteBatch batch, int line, CancellationToken cancellationToken)
    {
        long begun = Stopwatch.GetTimestamp();
        while (!await TryWriteAsync(batch, begun, cancellationToken))
            await Task.Delay(s_pause, cancellationToken);
        Count += batch.Count;
        LastLine = line;
        if (session.Console.ShowsProgress && Stopwatch.GetElapsedTime(_toldAt) > s_progressInterval)
        {
            _toldAt = Stopwatch.GetTimestamp();
            await session.TellAsync($"{Count:N0} entries, line {LastLine:N0}");
        }
    }

    private async Task<bool> TryWriteAsync(WriteBatch batch, long begun, CancellationToken cancellationToken)
    {
        try
        {
            await admin.WriteAsync(batch, cancellationToken);
            return true;
        }
        catch (ShardForgeException error) when (
            (error.IsTransient || error is OutcomeUnknownException) && Stopwatch.GetElapsedTime(begun) < s_patience)
        {
            return false;
        }
    }
}

using ShardForge.Common;

namespace ShardForge.Consensus.Snapshots;

/// <summary>
/// Tracks the outgoing snapshots in a node's temporary directory, and limits their number. A snapshot counts until its files are deleted.
/// </summary>
/// <remarks>
/// A failed deletion is retried when the next snapshot ends, and by the node's health timer. The class is thread-safe, and its file I/O
/// runs on the snapshot thread.
/// </remarks>
internal sealed class OutgoingSnapshots(SnapshotFileThread files)
{
    public const int CountMax = 64;

    // The key is the snapshot's directory. The value is true once the snapshot is waiting to be deleted.
    private readonly Dictionary<string, bool> _copies = new(StringComparer.Ordinal);

    public int Count
    {
        get
        {
            lock (_copies)
                return _copies.Count;
        }
    }

    /// <summary>Registers a snapshot that is about to be written.</summary>
    /// <exception cref="OverloadedException">There are too many snapshots. Nothing was written.</exception>
    public void Begin(string directory)
    {
        lock (_copies)
        {
            if (_copies.Count >= CountMax)
            {
                throw new OverloadedException($"{_copies.Count} snapshots are being sent to followers or could not be deleted; "
                    + "no further snapshot is written for now.");
            }

            _copies.Add(directory, false);
        }
    }

    /// <summary>Deletes a snapshot that is no longer needed. The call never fails, and may be repeated.</summary>
    public Task EndAsync(string directory)
    {
        lock (_copies)
        {
            if (_copies.ContainsKey(directory))
                _copies[directory] = true;
        }

        return DeleteEndedAsync();
    }

    /// <summary>Retries pending deletions. The call never fails.</summary>
    public async Task DeleteEndedAsync()
    {
        lock (_copies)
        {
            if (!_copies.ContainsValue(true))
                return;
        }

        try
        {
            await files.RunAsync(DeleteEnded).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ObjectDisposedException or OverloadedException)
        {
            // Either the node is closing, and its next open empties the directory, or the thread is busy, and the deletion is retried soon.
        }
    }

    private void DeleteEnded(IFileSystem disk)
    {
        string[] ended;
        lock (_copies)
            ended = [.. _copies.Where(static copy => copy.Value).Select(static copy => copy.Key)];
        foreach (string directory in ended)
        {
            try
            {
                disk.DeleteDirectory(directory);
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException)
            {
                continue;       // still counts towards the limit
            }

            lock (_copies)
                _copies.Remove(directory);
        }
    }
}

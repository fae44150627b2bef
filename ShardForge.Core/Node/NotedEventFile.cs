using System.Text.Json;
using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Transactions;

namespace ShardForge.Node;

/// <summary>
/// Keeps the events that a node has noted in its data directory, so that they outlast a restart of all nodes. They are saved once a minute
/// and at a graceful stop. Thread-safe.
/// </summary>
internal sealed class NotedEventFile : IAsyncDisposable
{
    private const ulong Magic = 0x53544E4556454653;     // "SFEVENTS"

    private static readonly TimeSpan s_saveEvery = TimeSpan.FromMinutes(1);

    private readonly Lock _gate = new();
    private readonly EventHistory _history;
    private readonly IFileSystem _files;
    private readonly string _path;
    private readonly ITimer _timer;
    private NotedEvent? _lastSaved;

    public NotedEventFile(EventHistory history, IFileSystem files, string directory, TimeProvider timeProvider)
    {
        (_history, _files, _path) = (history, files, Path.Combine(directory, "events"));
        try
        {
            if (MetadataFile.TryLoad(files, _path, Magic) is { } json)
                history.RestoreNoted(JsonSerializer.Deserialize(json, EventJson.Default.ListNotedEvent)!);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ShardForgeException)
        {
            // The other nodes have seen most of these events too, and the next save replaces the file.
        }

        Action save = Save;
        _timer = LastResort.NewTimer(timeProvider, save, Timeout.InfiniteTimeSpan, isRepeatable: true);
        _timer.Change(s_saveEvery, s_saveEvery);
    }

    public void Save()
    {
        lock (_gate)
        {
            if (_history.GetNoted() is not [.., { } last] events || ReferenceEquals(last, _lastSaved))
                return;
            try
            {
                MetadataFile.Save(_files, _path, Magic, JsonSerializer.SerializeToUtf8Bytes(events, EventJson.Default.ListNotedEvent));
                _lastSaved = last;
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException or ShardForgeException)
            {
                // A full or failing disk is a health problem of its own, and the next save tries again.
            }
        }
    }

    public ValueTask DisposeAsync() => _timer.DisposeAsync();
}

using System.Collections.Concurrent;

namespace ShardForge.Transactions.History;

/// <summary>Tracks the change feed readers on this node and their positions. Thread-safe.</summary>
internal sealed class OpenFeeds
{
    private readonly ConcurrentDictionary<Reader, byte> _open = new();

    /// <summary>Returns the position of the slowest reader, or null if no reader has consumed anything.</summary>
    public Timestamp? Slowest() => _open.Min(static open => open.Key.Position is { IsZero: false } position ? position : (Timestamp?)null);

    /// <summary>Registers a reader until it is disposed.</summary>
    public Reader Open()
    {
        Reader reader = new(this);
        _open.TryAdd(reader, 0);
        return reader;
    }

    /// <summary>The registration of one change feed reader.</summary>
    public sealed class Reader(OpenFeeds owner) : IDisposable
    {
        private ulong _position;

        /// <summary>The timestamp up to which the reader has consumed all changes and asked for more.</summary>
        public Timestamp Position
        {
            get => new(Volatile.Read(ref _position));
            set => Volatile.Write(ref _position, value.Value);
        }

        public void Dispose() => owner._open.TryRemove(this, out _);
    }
}

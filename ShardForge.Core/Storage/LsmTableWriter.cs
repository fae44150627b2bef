using System.IO.Hashing;
using System.Text;
using ShardForge.Common;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Storage.Lsm.TimeToLive;

namespace ShardForge.Storage;

/// <summary>Writes an SSTable (sorted table file) outside an engine, for bulk loading with <see cref="ILsmEngine.IngestAsync"/>.</summary>
/// <remarks>Add keys in strictly ascending order. Not thread-safe. Disposing an unfinished writer deletes the file.</remarks>
/// <example>
/// <code>
/// using (LsmTableWriter writer = new("load.sst"))
/// {
///     writer.Put("a"u8, "1"u8);
///     writer.Put("b"u8, "2"u8);
///     writer.Finish();
/// }
/// await ((ILsmEngine)engine).IngestAsync(["load.sst"]);
/// </code>
/// </example>
public sealed class LsmTableWriter : IDisposable
{
    private readonly IFileSystem _fileSystem;
    private readonly IFile _file;
    private readonly SstWriter _writer;
    private readonly ExpiryClock? _expiry;
    private byte[] _stored = [];
    private bool _finished, _disposed;

    /// <summary>Creates the SSTable file.</summary>
    /// <param name="path">The path of a new file. On the engine's volume, ingestion can hard-link the file instead of copying it.</param>
    /// <param name="options">The target engine's options, or null for the defaults. Block size, compression, Bloom filter bits, time to
    /// live (TTL) and <see cref="LsmOptions.UpgradeFormat"/> are used.</param>
    /// <param name="fileSystem">The file system, or null for the operating system's.</param>
    /// <param name="versionSuffixBytes">The target engine's <see cref="StorageEngineContext.VersionSuffixBytes"/>; 0 for a standalone
    /// engine.</param>
    /// <param name="timeProvider">The clock from which expiry times are computed if the options set a TTL, or null for the system
    /// clock.</param>
    /// <exception cref="IOException">The file exists already, or cannot be created.</exception>
    public LsmTableWriter(
        string path, LsmOptions? options = null, IFileSystem? fileSystem = null, int versionSuffixBytes = 0,
        TimeProvider? timeProvider = null)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        ArgumentOutOfRangeException.ThrowIfNegative(versionSuffixBytes);
        LsmOptions chosen = options ?? new LsmOptions();
        chosen.Validate();
        _fileSystem = fileSystem ?? PhysicalFileSystem.Instance;
        _file = _fileSystem.Open(path, FileOpenMode.CreateNew);

        // The id seeds the block checksums, and cannot be mistaken for an engine's file number.
        ulong tableId = LsmFiles.ExternalTableId(XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(path)), chosen.TimeToLive is not null);
        _expiry = chosen.TimeToLive is { } timeToLive ? new ExpiryClock(timeProvider ?? TimeProvider.System, timeToLive) : null;
        _writer = new SstWriter(_file, tableId, chosen, versionSuffixBytes, static _ => { }) { IsPartitioned = chosen.UpgradeFormat };
    }

    /// <summary>The number of entries added so far.</summary>
    public long Count => _writer.Entries;

    /// <summary>The approximate size of the file, in bytes, if it were finished now.</summary>
    public long EstimatedBytes => _writer.EstimatedBytes;

    /// <summary>Adds a key and its value.</summary>
    /// <exception cref="ArgumentException">The key is not greater than the previous key. Nothing was added.</exception>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        StorageArguments.CheckValue(value.Length);
        if (_expiry is not null)
        {
            int bytes = ExpiryClock.HeaderBytes + value.Length;
            if (_stored.Length < bytes)
                _stored = new byte[Math.Max(bytes, 2 * _stored.Length)];
            _expiry.WriteExpiry(_stored);
            value.CopyTo(_stored.AsSpan(ExpiryClock.HeaderBytes));
            value = _stored.AsSpan(0, bytes);
        }

        Add(key, EntryKind.Put, value);
    }

    /// <summary>Adds a tombstone, which deletes the key from the engine when the file is ingested.</summary>
    /// <exception cref="ArgumentException">The key is not greater than the previous key. Nothing was added.</exception>
    public void Delete(ReadOnlySpan<byte> key) => Add(key, EntryKind.Delete, []);

    /// <summary>Completes the file and fsyncs it. Afterwards only <see cref="Dispose"/> may be called.</summary>
    /// <exception cref="InvalidOperationException">Nothing was added.</exception>
    public void Finish()
    {
        ThrowIfUnusable();
        if (_writer.IsEmpty)
            throw new InvalidOperationException($"Nothing was added to {_file.Path}: a table has at least one entry.");
        _writer.Finish();
        _finished = true;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (_disposed)
            return;
        _disposed = true;
        _file.Dispose();
        if (!_finished)
            _fileSystem.Delete(_file.Path);
    }

    private void Add(ReadOnlySpan<byte> key, EntryKind kind, ReadOnlySpan<byte> value)
    {
        ThrowIfUnusable();
        StorageArguments.CheckKey(key);
        if (!_writer.IsEmpty && key.SequenceCompareTo(_writer.LastKey) <= 0)
            throw new ArgumentException(
                $"Entry {_writer.Entries:N0} of {_file.Path} has a key that is not above the one before. Nothing was added.", nameof(key));
        _writer.Add(key, EntryTrailer.Of(0, kind), value);
    }

    private void ThrowIfUnusable()
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        if (_finished)
            throw new InvalidOperationException($"The table {_file.Path} is finished.");
    }
}

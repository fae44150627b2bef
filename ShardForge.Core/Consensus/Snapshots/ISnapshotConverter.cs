namespace ShardForge.Consensus.Snapshots;

/// <summary>
/// Converts the snapshots of a state machine whose files depend on its node's storage engine. Between unlike engines, a snapshot is sent as
/// one stream of keys and values instead of its files.
/// </summary>
internal interface ISnapshotConverter
{
    /// <summary>The name of this replica's engine.</summary>
    string Engine { get; }

    /// <summary>Opens a snapshot that this replica wrote, to read it as a stream. That may change the snapshot's files.</summary>
    ValueTask<ISnapshotExport> ExportAsync(string directory, CancellationToken cancellationToken);

    /// <summary>Starts to fill an empty generation from a stream. The call blocks.</summary>
    ISnapshotImport Import(long generation);

    /// <summary>Checks the files that have arrived from a leader that did not name its engine.</summary>
    /// <exception cref="IOException">They belong to another engine.</exception>
    void CheckFiles(long generation);
}

/// <summary>The reading end of a snapshot's stream.</summary>
internal interface ISnapshotExport : IAsyncDisposable
{
    /// <summary>Reads the next bytes, at least one. The call blocks.</summary>
    (int Bytes, bool IsLast) Read(Span<byte> target);
}

/// <summary>The writing end of a snapshot's stream. Its calls block.</summary>
internal interface ISnapshotImport : IDisposable
{
    /// <exception cref="InvalidDataException">The stream is malformed.</exception>
    void Write(ReadOnlySpan<byte> bytes);

    /// <summary>Makes the generation durable, after the stream's last byte.</summary>
    /// <exception cref="InvalidDataException">The stream is incomplete.</exception>
    void Complete();
}

namespace ShardForge.Sql.Copying;

/// <summary>What <c>STDIN</c> and <c>STDOUT</c> of COPY are for a session: its client's connection, or a stream.</summary>
internal interface ICopyChannel
{
    ValueTask BeginInputAsync(bool isBinary, int columnCount);

    /// <returns>The next bytes, cut anywhere and valid until the next call. Empty: the data has ended.</returns>
    ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken);

    void BeginOutput(bool isBinary, int columnCount);

    /// <summary>Takes exactly one row; waits while the receiver is behind.</summary>
    ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken);

    ValueTask EndOutputAsync(CancellationToken cancellationToken);
}

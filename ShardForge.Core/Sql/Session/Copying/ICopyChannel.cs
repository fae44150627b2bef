namespace ShardForge.Sql.Session.Copying;

/// <summary>The <c>STDIN</c> and <c>STDOUT</c> of COPY: a client's connection, or an application's stream.</summary>
internal interface ICopyChannel
{
    ValueTask BeginInputAsync(bool isBinary, int columnCount);

    /// <returns>The next bytes, which need not end at a row boundary and are valid until the next call. Empty at the end of the
    /// data.</returns>
    ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken);

    void BeginOutput(bool isBinary, int columnCount);

    /// <summary>Writes exactly one row, and waits if the receiver is slow.</summary>
    ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken);

    ValueTask EndOutputAsync(CancellationToken cancellationToken);
}

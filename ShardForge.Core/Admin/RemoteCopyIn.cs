using System.Threading.Channels;

namespace ShardForge.Admin;

/// <summary>A <c>COPY … FROM STDIN</c> whose data a program sends in several requests. The statement runs while they arrive.</summary>
internal sealed class RemoteCopyIn : IAsyncDisposable
{
    private readonly Channel<ReadOnlyMemory<byte>> _data = Channel.CreateBounded<ReadOnlyMemory<byte>>(1);
    private readonly CancellationTokenSource _abandoned = new();
    private readonly List<SqlPart> _parts = [];
    private readonly Task _running;

    public RemoteCopyIn(IAdminSqlSession sql, string statement) => _running = RunAsync(sql, statement);

    /// <summary>Passes data to the statement, and waits while the statement has not consumed the earlier data.</summary>
    /// <returns>False if the statement has ended and accepts no more data.</returns>
    public async Task<bool> AddAsync(ReadOnlyMemory<byte> data, CancellationToken cancellationToken) =>
        await _data.Writer.WaitToWriteAsync(cancellationToken).ConfigureAwait(false) && _data.Writer.TryWrite(data);

    /// <summary>Ends the data, sends the statement's results to the client, and throws the statement's error if it failed.</summary>
    public async Task FinishAsync(Func<SqlPart, Task> send, CancellationToken cancellationToken)
    {
        _data.Writer.TryComplete();
        await _running.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        foreach (SqlPart part in _parts)
            await send(part).ConfigureAwait(false);
        await _running.ConfigureAwait(false);
    }

    /// <summary>A statement that has not seen the end of its data fails, so a program that dies loads nothing.</summary>
    public async ValueTask DisposeAsync()
    {
        await _abandoned.CancelAsync().ConfigureAwait(false);
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _abandoned.Dispose();
    }

    private async Task RunAsync(IAdminSqlSession sql, string statement)
    {
        try
        {
            await foreach (SqlPart part in sql.CopyFromAsync(statement, _data.Reader.ReadAllAsync(_abandoned.Token), _abandoned.Token)
                .ConfigureAwait(false))
                _parts.Add(part);
        }
        finally
        {
            _data.Writer.TryComplete();
        }
    }
}

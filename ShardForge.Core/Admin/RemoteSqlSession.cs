using System.Runtime.CompilerServices;

namespace ShardForge.Admin;

/// <summary>
/// An admin SQL session over a dedicated connection. The connection is never pooled, so that session state cannot leak to another caller.
/// </summary>
internal sealed class RemoteSqlSession(AdminStream stream) : IAdminSqlSession
{
    private const int DataBytesMax = 1024 * 1024;

    private bool _isLost;

    public IAsyncEnumerable<SqlPart> RunAsync(string text, CancellationToken cancellationToken = default) =>
        RunAsync(text, takesCopyData: false, cancellationToken);

    public IAsyncEnumerable<SqlPart> CopyToAsync(string text, CancellationToken cancellationToken = default) =>
        RunAsync(text, takesCopyData: true, cancellationToken);

    public async IAsyncEnumerable<SqlPart> CopyFromAsync(string statement, IAsyncEnumerable<ReadOnlyMemory<byte>> data,
        [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(statement);
        ArgumentNullException.ThrowIfNull(data);
        Begin();
        AdminRequest request = new() { Command = AdminCommand.CopyFrom, Text = statement };
        await SendDataAsync(request, data, cancellationToken).ConfigureAwait(false);
        await foreach (SqlPart part in AskAsync(request, cancellationToken).ConfigureAwait(false))
            yield return part;
    }

    private async IAsyncEnumerable<SqlPart> RunAsync(
        string text, bool takesCopyData, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(text);
        Begin();
        AdminRequest request = new() { Command = AdminCommand.Sql, Text = text, TakesCopyData = takesCopyData };
        await foreach (SqlPart part in AskAsync(request, cancellationToken).ConfigureAwait(false))
            yield return part;
    }

    private void Begin()
    {
        if (_isLost)
            throw new InvalidOperationException("The session ended because a result was not read completely. Open another one.");

        // The session is unusable until the reply is read completely; its remainder would be read as the reply to the next command.
        _isLost = true;
    }

    private async Task SendDataAsync(AdminRequest request, IAsyncEnumerable<ReadOnlyMemory<byte>> data, CancellationToken cancellationToken)
    {
        await foreach (ReadOnlyMemory<byte> chunk in data.WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            for (int at = 0; at < chunk.Length; at += DataBytesMax)
            {
                byte[] piece = chunk.Slice(at, Math.Min(DataBytesMax, chunk.Length - at)).ToArray();
                await stream.SendAsync(request with { Data = piece }, cancellationToken).ConfigureAwait(false);
                if (!(await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false)).Read(AdminJson.Default.Boolean))
                    return;
            }
        }
    }

    private async IAsyncEnumerable<SqlPart> AskAsync(AdminRequest request, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
        while (true)
        {
            AdminFrame frame;
            try
            {
                frame = await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (Sql.ShardForgeSqlException)
            {
                _isLost = false;
                throw;
            }

            if (frame.Kind == AdminFrameKind.Answer)
                break;
            yield return frame.Read(AdminJson.Default.SqlPart);
        }

        _isLost = false;
    }

    public ValueTask DisposeAsync() => stream.DisposeAsync();
}

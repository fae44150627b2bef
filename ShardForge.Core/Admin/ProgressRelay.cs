using System.Threading.Channels;
using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>Forwards the progress of a backup or restore to the admin client. Only the latest unsent report is kept.</summary>
internal sealed class ProgressRelay : IProgress<BackupProgress>
{
    private readonly Channel<BackupProgress> _latest =
        Channel.CreateBounded<BackupProgress>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropOldest });

    public void Report(BackupProgress value) => _latest.Writer.TryWrite(value);

    /// <summary>Sends reports until the work ends. No report is sent after the returned task completes.</summary>
    public async Task<T> RunAsync<T>(Task<T> work, Func<AdminFrame, CancellationToken, Task> send, CancellationToken cancellationToken)
    {
        Task sending = SendAsync(send, cancellationToken);
        try
        {
            return await work.ConfigureAwait(false);
        }
        finally
        {
            _latest.Writer.Complete();
            await sending.ConfigureAwait(false);
        }
    }

    private async Task SendAsync(Func<AdminFrame, CancellationToken, Task> send, CancellationToken cancellationToken)
    {
        await foreach (BackupProgress done in _latest.Reader.ReadAllAsync(cancellationToken).ConfigureAwait(false))
            await send(AdminFrame.Of(AdminFrameKind.Part, done, AdminJson.Default.BackupProgress), cancellationToken).ConfigureAwait(false);
    }
}

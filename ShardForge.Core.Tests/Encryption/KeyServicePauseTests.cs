using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Admin.Encryption;
using ShardForge.Backup;
using ShardForge.Common;

namespace ShardForge.Tests.Encryption;

/// <summary>Tests how a start treats a key service that is down.</summary>
public sealed class KeyServicePauseTests
{
    [Test]
    public async Task A_start_pauses_between_its_calls_of_a_failing_key_service()
    {
        using CancellationTokenSource stop = new();
        FailingKey key = new(stop);
        Task waiting = new HostKeys(new() { KeyWrapper = key }, NullLogger.Instance).WrapAsync(DataKey.New(), waits: true, stop.Token);
        await Task.Delay(50);
        await stop.CancelAsync();
        await Assert.ThatAsync(() => waiting, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(key.Calls, Is.InRange(1, FailingKey.CallsMax - 1));
    }

    private sealed class FailingKey(CancellationTokenSource stop) : IKeyWrapper
    {
        public const int CallsMax = 30;

        public string KeyName => "a";

        public int Calls { get; private set; }

        public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
        {
            if (++Calls == CallsMax)
                stop.Cancel();
            throw new IOException("Throttled.");
        }

        public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default) =>
            throw new NotSupportedException();
    }
}

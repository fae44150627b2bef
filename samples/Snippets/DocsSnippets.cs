// Each snippet below starts with the usings that name it here.
// snippet: peer-tls
using System.Security.Cryptography.X509Certificates;
// end
// snippet: hosting
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
// end
// snippet: three-nodes peer-tls hosting choose-engine retry watch exactly-once interface
using ShardForge;
// end
// snippet: hosting
using ShardForge.Hosting;
// end
// snippet: choose-engine ingest
using ShardForge.Storage;
// end

namespace ShardForge.Samples;

/// <summary>Examples for the pages under docs/. A test compares the marked lines with the pages.</summary>
public static class DocsSnippets
{
    /// <summary>Opens one of three nodes. All have the same settings.</summary>
    public static async Task OpenOneOfThreeAsync()
    {
        // snippet: three-nodes
        ShardForgeConfig config = new()
        {
            ClusterName = "orders",
            ClusterSecret = await File.ReadAllTextAsync("/etc/orders/secret"),
            DataDirectory = "/var/lib/orders",
            StorageNodes = "10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400",
        };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config);
        // end
    }

    public static ShardForgeConfig Secure(ShardForgeConfig config, Func<X509Certificate2> currentCertificate)
    {
        // snippet: peer-tls
        X509Certificate2Collection authority = [];
        authority.ImportFromPemFile("/etc/orders/authority.pem");
        ShardForgeConfig secured = config with
        {
            PeerTls = new PeerTlsOptions
            {
                Certificate = () => currentCertificate(),       // your own cache, reloaded when the certificate is renewed
                TrustedRoots = () => authority,
            },
        };
        // end
        return secured;
    }

    public static ShardForgeConfig ChooseEngine()
    {
        // snippet: choose-engine
        ShardForgeConfig config = new() { DataDirectory = "data", StorageEngine = StorageEngines.Sqlite() };
        // end
        return config;
    }

    public static async Task IngestAsync(IStorageEngine engine, string path)
    {
        // snippet: ingest
        using (LsmTableWriter writer = new(path))
        {
            writer.Put("a"u8, "1"u8);
            writer.Put("b"u8, "2"u8);
            writer.Finish();
        }

        await ((ILsmEngine)engine).IngestAsync([path]);
        // end
    }

    public static IHost BuildHost(string[] args)
    {
        // snippet: hosting
        HostApplicationBuilder builder = Host.CreateApplicationBuilder(args);
        builder.Services.AddShardForge(new ShardForgeConfig { DataDirectory = "data" });
        // end
        return builder.Build();
    }

    /// <summary>A put of the same value is idempotent, so it can be retried even after an unknown outcome.</summary>
    public static async Task PutUntilAcknowledgedAsync(ShardForgeCluster db, byte[] key, byte[] value, CancellationToken cancellationToken)
    {
        // snippet: retry
        while (true)
        {
            try
            {
                await db.PutAsync(key, value, cancellationToken: cancellationToken);
                return;
            }
            catch (ShardForgeException error) when (error.IsTransient)
            {
                // Nothing was written: the call timed out or a queue is full. Pause, then retry.
                await Task.Delay(TimeSpan.FromMilliseconds(50), cancellationToken);
            }
            catch (OutcomeUnknownException)
            {
                // The put may have succeeded. Retrying is safe only because nobody else writes this key.
            }
        }
        // end
    }

    /// <summary>Reads a snapshot and then every later change, each exactly once.</summary>
    public static async Task FollowAsync(
        ShardForgeCluster db, KeyRange range, Action<byte[], byte[]?> take, CancellationToken cancellationToken)
    {
        // snippet: watch
        FeedPosition position = await db.GetFeedPositionAsync(cancellationToken);
        ScanOptions then = new() { AtTimestamp = position.Timestamp };
        await foreach (KeyValuePair<byte[], byte[]> entry in db.ScanAsync(range, then, cancellationToken))
            take(entry.Key, entry.Value);                       // the snapshot at the position

        await foreach (ChangeSet set in db.WatchAsync(range, position, cancellationToken: cancellationToken))
        {
            foreach (KeyChange change in set.Changes)
                take(change.Key, change.Value);                 // later changes; a null value is a delete
        }
        // end
    }

    /// <summary>Applies each change and stores its position in the same transaction.</summary>
    public static async Task ApplyOnceAsync(
        ShardForgeCluster db, KeyRange range, byte[] positionKey, Func<ShardForgeTransaction, IReadOnlyList<KeyChange>, Task> apply,
            CancellationToken cancellationToken)
    {
        // snippet: exactly-once
        byte[]? stored = await db.GetAsync(positionKey, cancellationToken);
        if (stored is null)
        {
            // On the first run, start from now. Store that position first, so that a crash leaves no gap.
            stored = (await db.GetFeedPositionAsync(cancellationToken)).ToBytes();
            await db.PutAsync(positionKey, stored, cancellationToken);
        }

        await foreach (ChangeSet set in db.WatchAsync(range, FeedPosition.Parse(stored), cancellationToken: cancellationToken))
        {
            await db.RunInTransactionAsync(
                async (transaction, token) =>
                {
                    await apply(transaction, set.Changes);
                    await transaction.PutAsync(positionKey, set.Position.ToBytes(), token);
                },
                cancellationToken: cancellationToken);
        }
        // end
    }

    // snippet: interface
    public static Task TransferAsync(ITransactionalStore store, string from, string to, long amount) =>
        store.RunInTransactionAsync(async (transaction, token) =>
    {
        long left = long.Parse(await transaction.GetStringAsync(from, token) ?? "0") - amount;
        await transaction.PutAsync(from, $"{left}", token);
        long right = long.Parse(await transaction.GetStringAsync(to, token) ?? "0") + amount;
        await transaction.PutAsync(to, $"{right}", token);
    });
    // end
}

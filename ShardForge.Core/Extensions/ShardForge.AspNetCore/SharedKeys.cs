using System.Data.Common;
using System.Text;
using System.Transactions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Hosting;
using ShardForge.Testing;

namespace ShardForge.AspNetCore;

/// <summary>The keys below <c>aspnetcore/</c>, which the backplane and the caches use apart from the caller's transaction.</summary>
/// <remarks>The library's <c>CachedKeys</c> lists those that a purge deletes, and that backups leave out.</remarks>
internal sealed class SharedKeys(IServiceProvider services)
{
    private const int WriteAttemptsMax = 3;
    private const string ConnectionStrings = "ConnectionStrings", DefaultDatabase = "postgres";

    // Tests that have a database each must not see each other's messages and cached responses.
    private readonly string _root = services.GetService<ShardForgeTestDatabase>() is { } test ? $"aspnetcore/{test.Name}/" : "aspnetcore/";

    public ShardForgeCluster Node { get; } = services.GetService<ShardForgeCluster>() ?? throw new InvalidOperationException(
        "ShardForge's backplane and caches need a node. Call AddShardForge, or leave them out while ShardForge:Enabled is false.");

    public ILogger Logger { get; } = services.GetService<ILoggerFactory>()?.CreateLogger("ShardForge.AspNetCore") ?? NullLogger.Instance;

    public string Application { get; } = services.GetService<IHostEnvironment>()?.ApplicationName ?? "";

    /// <summary>The databases of the host, as a part of a key. It keeps apart the tenants of a program that runs once for each.</summary>
    public string Databases { get; } = PathOf(FindDatabases(services.GetService<IConfiguration>()));

    /// <summary>Tells the databases that have those names now from earlier ones.</summary>
    public DatabaseIdentity Identity => field ??= new(Node, Databases.Split(',').Select(Uri.UnescapeDataString));

    /// <summary>The application's clock, for the expiry of cached values. Waits for the cluster use the machine's, as leases do.</summary>
    public TimeProvider Time { get; } = services.GetService<TimeProvider>() ?? TimeProvider.System;

    /// <summary>Starts a loop that inherits neither the transaction nor the leadership of the call that happens to be first.</summary>
    public static Task StartLoop(Func<Task> loop)
    {
        Task running;
        using (ExecutionContext.IsFlowSuppressed() ? (AsyncFlowControl?)null : ExecutionContext.SuppressFlow())
            running = Task.Run(loop, CancellationToken.None);
        return running;
    }

    public static string PathOf(IEnumerable<string> databases) => string.Join(',',
        databases.DefaultIfEmpty(DefaultDatabase).Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal)
            .Select(Uri.EscapeDataString));

    public byte[] KeyOf(string path) => Encoding.UTF8.GetBytes(_root + path);

    public async Task<byte[]?> GetAsync(byte[] key, CancellationToken cancellationToken)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        return await Node.GetAsync(key, options: null, cancellationToken).ConfigureAwait(false);
    }

    public async Task<byte[]?[]> GetManyAsync(ReadOnlyMemory<byte>[] keys, Timestamp? at, CancellationToken cancellationToken)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        return keys.Length == 0 ? []
            : await Node.GetManyAsync(keys, new ReadOptions { AtTimestamp = at }, cancellationToken).ConfigureAwait(false);
    }

    public async Task ScanAsync(string path, Action<byte[], byte[]> take, CancellationToken cancellationToken)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        await foreach ((byte[] key, byte[] value) in Node.ScanAsync(KeyRange.Prefix(KeyOf(path)), options: null, cancellationToken)
            .ConfigureAwait(false))
        {
            take(key, value);
        }
    }

    /// <summary>Writes the batch exactly once, also if a leader fails meanwhile.</summary>
    public async Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await Node.WriteAsync(batch, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (OutcomeUnknownException unknown) when (attempt < WriteAttemptsMax)
            {
                if (await TryResolveAsync(unknown, cancellationToken).ConfigureAwait(false) is not { } isWritten)
                    throw;
                if (isWritten)
                    return;
            }
            catch (ShardForgeException error) when (error.IsTransient && attempt < WriteAttemptsMax)
            {
                // Nothing was written, and the attempt has waited for a leader.
            }
        }
    }

    // Each call of AddShardForge adds a provider with one connection string. The strings of other providers lead to other servers.
    private static IEnumerable<string> FindDatabases(IConfiguration? configuration)
    {
        foreach (IConfigurationProvider provider in (configuration as IConfigurationRoot)?.Providers ?? [])
        {
            if (provider.GetType().Assembly == typeof(ShardForgeCluster).Assembly
                && provider.GetChildKeys([], ConnectionStrings).FirstOrDefault() is { } name
                && provider.TryGet(ConfigurationPath.Combine(ConnectionStrings, name), out string? text))
            {
                yield return (string)new DbConnectionStringBuilder { ConnectionString = text }["Database"];
            }
        }
    }

    private static async Task<bool?> TryResolveAsync(OutcomeUnknownException unknown, CancellationToken cancellationToken)
    {
        try
        {
            return await unknown.ResolveAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException)
        {
            // This error would tell the caller that nothing was written.
            return null;
        }
    }
}

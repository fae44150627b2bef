using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Clients;

/// <summary>The PostgreSQL servers that provide the expected results. All tests share them, and run one at a time.</summary>
[SetUpFixture]
public sealed class ReferenceServer
{
    private static readonly string[] s_settings =
        ["listen_addresses=127.0.0.1", "fsync=off", "timezone=UTC", "wal_retrieve_retry_interval=200ms"];
    private static readonly Dictionary<string, PostgresPeer> s_servers = new(StringComparer.Ordinal);

    /// <param name="binaries">The folder with the server's programs, or null for the system's installation.</param>
    internal static Server CreateEmpty(string? binaries = null)
    {
        if (!s_servers.TryGetValue(binaries ?? "", out PostgresPeer? postgres))
        {
            postgres = s_servers[binaries ?? ""] = binaries is not null ? PostgresPeer.StartFrom(binaries, s_settings)
                : PostgresPeer.TryStart(s_settings) ?? throw new IgnoreException("PostgreSQL is not installed; see .ci/clients.");
            postgres.Query("postgres", "create role shardforge superuser login");
        }

        postgres.Query("postgres", "drop database if exists shardforge with (force)");
        postgres.Query("postgres", "create database shardforge owner shardforge template template0 lc_ctype 'C.UTF-8'");
        return new Server(postgres.Port);
    }

    [OneTimeTearDown]
    public void Stop()
    {
        foreach (PostgresPeer postgres in s_servers.Values)
            postgres.Dispose();
    }
}

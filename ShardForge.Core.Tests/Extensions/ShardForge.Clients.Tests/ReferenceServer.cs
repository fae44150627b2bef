using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Clients;

/// <summary>The PostgreSQL server that provides the expected results. All tests share it, and run one at a time.</summary>
[SetUpFixture]
public sealed class ReferenceServer
{
    private static readonly Lazy<PostgresPeer?> s_postgres = new(static () =>
    {
        PostgresPeer? postgres = PostgresPeer.TryStart("listen_addresses=127.0.0.1", "fsync=off", "timezone=UTC");
        postgres?.Query("postgres", "create role shardforge superuser login");
        return postgres;
    });

    internal static Server CreateEmpty()
    {
        if (s_postgres.Value is not { } postgres)
            throw new IgnoreException("PostgreSQL is not installed; see .ci/clients.");
        postgres.Query("postgres", "drop database if exists shardforge with (force)");
        postgres.Query("postgres", "create database shardforge owner shardforge template template0 lc_ctype 'C.UTF-8'");
        return new Server(postgres.Port);
    }

    [OneTimeTearDown]
    public void Stop()
    {
        if (s_postgres.IsValueCreated)
            s_postgres.Value?.Dispose();
    }
}

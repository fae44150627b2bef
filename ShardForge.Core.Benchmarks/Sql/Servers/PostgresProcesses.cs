namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>A PostgreSQL server, alone or as a primary whose commits wait for one of its standbys, like a Raft leader's.</summary>
internal sealed class PostgresProcesses : SqlServers
{
    // These are the usual tuning settings for data that fits in memory. Commits stay durable.
    private static readonly string[] s_settings =
        ["listen_addresses=127.0.0.1", "shared_buffers=1GB", "effective_cache_size=8GB", "max_wal_size=8GB", "random_page_cost=1.1"];

    private readonly List<PostgresPeer> _servers;

    private PostgresProcesses(PostgresPeer primary, DelayedLinks? links = null) =>
        (_servers, Ports) = ([primary], [links?.To(primary.Port) ?? primary.Port]);

    public override string Name => "PostgreSQL";

    public override string User => "bench";

    public override IReadOnlyList<int> Ports { get; }

    /// <summary>The folder with the primary's Unix socket.</summary>
    public string SocketFolder => Path.GetDirectoryName(_servers[0].Data)!;

    protected override IEnumerable<int> ProcessIds => _servers.Select(static server => server.ProcessId);

    protected override IEnumerable<string> Folders => _servers.Select(static server => server.Data);

    /// <param name="count">The number of servers, including the primary.</param>
    /// <param name="settings">Further settings, such as <c>work_mem=64MB</c>.</param>
    /// <returns>The running servers, or null if PostgreSQL is not installed.</returns>
    public static PostgresProcesses? TryStart(int count, params string[] settings) => TryStartBehind(links: null, count, settings);

    /// <summary>The same with links over which both the clients and the standbys reach the primary.</summary>
    public static PostgresProcesses? TryStartBehind(DelayedLinks? links, int count, params string[] settings)
    {
        settings = [.. s_settings, .. settings];
        if (PostgresPeer.TryStart(settings) is not { } primary)
            return null;
        PostgresProcesses servers = new(primary, links);
        try
        {
            while (servers._servers.Count < count)
                servers._servers.Add(primary.StartStandby(settings, servers.Ports[0]));
            if (count > 1)
            {
                primary.Query("postgres", $"alter system set synchronous_standby_names = 'any {count / 2} (*)'");
                primary.Query("postgres", "select pg_reload_conf()");
            }

            return servers;
        }
        catch
        {
            servers.Dispose();
            throw;
        }
    }

    /// <summary>Starts one server whose data stays in a folder, or is deleted if that is null.</summary>
    public static PostgresProcesses? TryStartIn(string? folder, params string[] settings) =>
        PostgresPeer.TryStartIn(folder, [.. s_settings, .. settings]) is { } server ? new PostgresProcesses(server) : null;

    protected override void Stop()
    {
        foreach (PostgresPeer server in Enumerable.Reverse(_servers))
            server.Dispose();
    }
}

using System.Diagnostics;
using System.Globalization;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>A temporary PostgreSQL server in a new folder, with psql, pg_dump and pg_restore.</summary>
internal sealed class PostgresPeer : IDisposable
{
    private const string Installed = "/usr/lib/postgresql";
    private readonly string _binaries, _folder;
    private readonly string[] _client;
    private readonly bool _keepsData;

    private PostgresPeer(string binaries, string[] settings, int? primaryPort = null, string? folder = null)
    {
        (_binaries, _keepsData) = (binaries, folder is not null);
        _folder = (folder is null ? Directory.CreateTempSubdirectory("shardforge-postgres-") : Directory.CreateDirectory(folder)).FullName;
        if (IsRoot)
            Start("chown", "postgres", _folder);
        Port = FreePorts.Find(1)[0];
        _client = ["-h", _folder, "-p", $"{Port}", "-U", "bench"];
        if (primaryPort is null && !Directory.Exists(Data))
            Run("initdb", "-D", Data, "-U", "bench", "--auth=trust", "--encoding=UTF8", "--locale=C");
        else if (primaryPort is not null)
            Run("pg_basebackup", "-D", Data, "-h", "127.0.0.1", "-p", $"{primaryPort}", "-U", "bench", "-R", "--checkpoint=fast");
        string options = $"-p {Port} -c listen_addresses= -c unix_socket_directories={_folder}"
            + string.Concat(settings.Select(static set => $" -c {set}"));
        Run("pg_ctl", "-D", Data, "-l", Path.Combine(_folder, "log"), "-o", options, "-w", "start");
    }

    private static bool IsRoot => Environment.UserName == "root";

    public string Data => Path.Combine(_folder, "data");

    public int Port { get; }

    public int ProcessId => int.Parse(File.ReadLines(Path.Combine(Data, "postmaster.pid")).First(), CultureInfo.InvariantCulture);

    public string DumpFile => Path.Combine(_folder, "dump");

    /// <returns>The running server, or null if PostgreSQL is not installed.</returns>
    public static PostgresPeer? TryStart(params string[] settings) => TryStartIn(kept: null, settings);

    /// <summary>The same with a folder in which the data stays, or null for a temporary one.</summary>
    public static PostgresPeer? TryStartIn(string? kept, string[] settings)
    {
        string[] versions = Directory.Exists(Installed) ? Directory.GetDirectories(Installed) : [];
        string? binaries = Environment.GetEnvironmentVariable("SHARDFORGE_POSTGRES") ?? versions.OrderDescending(StringComparer.Ordinal)
            .Select(static version => Path.Combine(version, "bin"))
            .FirstOrDefault(static folder => File.Exists(Path.Combine(folder, "initdb")));
        return binaries is null ? null : new PostgresPeer(binaries, settings, folder: kept);
    }

    /// <summary>Starts a server of the installation whose programs are in a folder.</summary>
    public static PostgresPeer StartFrom(string binaries, string[] settings) => new(binaries, settings);

    /// <summary>Starts a streaming standby of this server, which it reaches at a port on loopback.</summary>
    public PostgresPeer StartStandby(string[] settings, int port) => new(_binaries, settings, port);

    public void Query(string database, string statement) =>
        Run("psql", [.. _client, "-q", "-X", "-v", "ON_ERROR_STOP=1", "-d", database, "-c", statement]);

    public void Dump(string database, params string[] options) => Run("pg_dump", [.. _client, .. options, "-Fc", "-f", DumpFile, database]);

    public void DumpAsText(string database, string file, params string[] options) =>
        Run("pg_dump", [.. _client, .. options, "-f", file, database]);

    public void DumpRoles(string file) => Run("pg_dumpall", [.. _client, "--roles-only", "--no-role-passwords", "-f", file]);

    public void Restore(string database) => Run("pg_restore", [.. _client, "-d", database, DumpFile]);

    public void Dispose()
    {
        Run("pg_ctl", "-D", Data, "-m", _keepsData ? "fast" : "immediate", "-w", "stop");
        if (!_keepsData)
            Directory.Delete(_folder, recursive: true);
    }

    // PostgreSQL refuses to run as root.
    private void Run(string program, params string[] arguments)
    {
        string path = Path.Combine(_binaries, program);
        if (IsRoot)
            Start("runuser", ["-u", "postgres", "--", path, .. arguments]);
        else
            Start(path, arguments);
    }

    // The output is discarded, not captured, because a server that keeps running would hold the pipe open.
    private static void Start(string program, params string[] arguments)
    {
        string command = string.Join(
            ' ', new[] { program }.Concat(arguments).Select(static word => $"'{word.Replace("'", "'\\''", StringComparison.Ordinal)}'"));
        ProcessStartInfo start = new("/bin/sh", ["-c", $"{command} > /dev/null"]) { WorkingDirectory = Path.GetTempPath() };
        using Process process = Process.Start(start)!;
        process.WaitForExit();
        if (process.ExitCode != 0)
            throw new InvalidOperationException($"{command} ended with {process.ExitCode}.");
    }
}

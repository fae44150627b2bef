using System.Globalization;
using System.Runtime.InteropServices;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>The processes of one product, which clients reach by TCP on loopback. Disposing them deletes their data.</summary>
/// <remarks>Start them with <see cref="NodeProcesses.StartAsync"/> or <see cref="PostgresProcesses.TryStart"/>. They need Linux.</remarks>
internal abstract class SqlServers : IDisposable
{
    private const double TicksPerSecond = 100;

    private readonly PosixSignalRegistration[] _signals;
    private int _isStopped;

    // A benchmark that is interrupted must not leave its servers running.
    protected SqlServers() => _signals =
        Array.ConvertAll([PosixSignal.SIGINT, PosixSignal.SIGTERM], signal => PosixSignalRegistration.Create(signal, _ => StopOnce()));

    public abstract string Name { get; }

    public abstract string User { get; }

    /// <summary>The ports that take writes: those of all ShardForge nodes, or that of PostgreSQL's primary.</summary>
    public abstract IReadOnlyList<int> Ports { get; }

    /// <summary>The user and system CPU time that all server processes have used, including those that have ended.</summary>
    public TimeSpan CpuTime => TimeSpan.FromSeconds(Sum("stat", CpuTicksOf) / TicksPerSecond);

    /// <summary>The CPU seconds of each server's main process.</summary>
    public double[] CpuSecondsOfEach => [.. ProcessIds.Select(static id => CpuTicksOf(Read($"/proc/{id}/stat")!) / TicksPerSecond)];

    /// <summary>The bytes that all server processes have written to disk, as the kernel counts them.</summary>
    public long WrittenBytes => Sum("io", static text => Field(text, "write_bytes:"));

    /// <summary>The resident memory of all server processes, in which a shared page counts once.</summary>
    public long ProportionalBytes => 1024 * Sum("smaps_rollup", static text => Field(text, "Pss:"));

    /// <summary>The bytes that all server processes have read from files, including those that the page cache had.</summary>
    public long ReadCallBytes => Sum("io", static text => Field(text, "rchar:"));

    /// <summary>The bytes that all server processes have written to files, including those that never reached the disk.</summary>
    public long WriteCallBytes => Sum("io", static text => Field(text, "wchar:"));

    /// <summary>The resident memory of the largest main process.</summary>
    public long LargestResidentBytes => 1024 * ProcessIds.Max(static id => Field(Read($"/proc/{id}/status") ?? "", "VmRSS:"));

    /// <summary>The size of the files of all servers.</summary>
    public long DiskBytes => Folders.Sum(static folder => SizeOf(new DirectoryInfo(folder)));

    protected abstract IEnumerable<int> ProcessIds { get; }

    protected abstract IEnumerable<string> Folders { get; }

    /// <summary>The connection string for Npgsql. Clients with consecutive numbers are spread over the nodes.</summary>
    public string ConnectionString(int client = 0, string? database = null) =>
        $"Host=127.0.0.1;Port={Ports[client % Ports.Count]};Username={User};Database={database ?? "postgres"};SSL Mode=Disable;"
        + "Gss Encryption Mode=Disable;Pooling=false;Command Timeout=0";

    /// <summary>The address for programs that use libpq.</summary>
    public string Address(int client = 0) => $"postgresql://{User}@127.0.0.1:{Ports[client % Ports.Count]}/postgres";

    public void Dispose()
    {
        StopOnce();
        Array.ForEach(_signals, static signal => signal.Dispose());
    }

    protected abstract void Stop();

    private static long Number(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    private static long Field(string text, string name) =>
        text.Split([' ', '\t', '\n'], StringSplitOptions.RemoveEmptyEntries).SkipWhile(word => word != name).Skip(1).Take(1).Sum(Number);

    private static long CpuTicksOf(string stat) => stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[11..15].Sum(Number);

    private static string? Read(string path)
    {
        try
        {
            return File.ReadAllText(path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The process has just ended, and now counts towards its parent.
            return null;
        }
    }

    private static long SizeOf(DirectoryInfo folder)
    {
        try
        {
            return folder.EnumerateFiles().Sum(static file => file.Exists ? file.Length : 0) + folder.EnumerateDirectories().Sum(SizeOf);
        }
        catch (IOException)
        {
            // The server has just deleted the folder.
            return 0;
        }
    }

    private static int ParentOf(string folder) =>
        Read($"{folder}/stat") is { } text ? (int)Number(text[(text.LastIndexOf(')') + 2)..].Split(' ')[1]) : 0;

    private long Sum(string file, Func<string, long> value)
    {
        HashSet<int> servers = [.. ProcessIds];
        return Directory.GetDirectories("/proc")
            .Where(folder => int.TryParse(Path.GetFileName(folder), CultureInfo.InvariantCulture, out int id)
                && (servers.Contains(id) || servers.Contains(ParentOf(folder))))
            .Sum(folder => Read($"{folder}/{file}") is { } text ? value(text) : 0);
    }

    private void StopOnce()
    {
        if (Interlocked.Exchange(ref _isStopped, 1) == 0)
            Stop();
    }
}

using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>
/// A real PostgreSQL server that tests compare against. It runs in a temporary folder on a free local port, and is removed on disposal.
/// </summary>
internal sealed class PostgresServer : IDisposable
{
    private readonly string _folder;
    private readonly string _binaries;
    private readonly Process _client;
    private readonly bool _tellsDetails;
    private readonly int _port;
    private int _number;

    private PostgresServer(string binaries, bool tellsDetails, bool isLogical)
    {
        _tellsDetails = tellsDetails;
        _binaries = binaries;
        _folder = Path.Combine(Path.GetTempPath(), $"shardforge-postgres-{Guid.NewGuid():N}");
        Directory.CreateDirectory(_folder);
        if (IsRoot)
            Run("chown", "postgres", _folder);
        string data = Path.Combine(_folder, "data");
        Run(Path.Combine(binaries, "initdb"), "-D", data, "-U", "shardforge", "--auth=trust", "--encoding=UTF8", "--lc-collate=C",
            "--lc-ctype=C.UTF-8", "--no-sync");
        int port = _port = FindPort();
        string options = $"-p {port} -c fsync=off -c listen_addresses=127.0.0.1 -c unix_socket_directories={_folder} -c timezone=UTC"
            + (isLogical ? " -c wal_level=logical" : "");
        Run(Path.Combine(binaries, "pg_ctl"), "-D", data, "-l", Path.Combine(_folder, "log"), "-o", options, "-w", "start");
        string verbosity = tellsDetails ? "verbose" : "sqlstate";
        string command = $"exec psql -X -q -A -t -h 127.0.0.1 -p {port} -U shardforge -d postgres -v VERBOSITY={verbosity} "
            + "-P null=NULL 2>&1";
        _client = Process.Start(new ProcessStartInfo("/bin/sh", ["-c", $"export PGOPTIONS='-c client_min_messages=error'; {command}"])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            StandardInputEncoding = new UTF8Encoding(encoderShouldEmitUTF8Identifier: false),
            StandardOutputEncoding = Encoding.UTF8,
        })!;
    }

    private static bool IsRoot => Environment.UserName == "root";

    /// <summary>Starts the newest installed PostgreSQL, or the one in the folder that <c>SHARDFORGE_POSTGRES</c> names.</summary>
    /// <returns>The server, or null if PostgreSQL is not installed.</returns>
    /// <param name="tellsDetails">Whether errors include object names and details, in the format of <c>DefinitionAnswers</c>.</param>
    /// <param name="isLogical">Whether it can have logical replication slots.</param>
    public static PostgresServer? TryStart(bool tellsDetails = false, bool isLogical = false)
    {
        const string Installed = "/usr/lib/postgresql";
        string? newest = Environment.GetEnvironmentVariable("SHARDFORGE_POSTGRES") ?? (Directory.Exists(Installed)
            ? Directory.GetDirectories(Installed).OrderDescending(StringComparer.Ordinal).FirstOrDefault() : null);
        return newest is not null && File.Exists(Path.Combine(newest, "bin/initdb"))
            ? new PostgresServer(Path.Combine(newest, "bin"), tellsDetails, isLogical) : null;
    }

    public IPEndPoint EndPoint => new(IPAddress.Loopback, _port);

    public string ConnectionString => $"Host=127.0.0.1;Port={_port};Username=shardforge;Database=postgres;Pooling=false;Options=-c jit=off";

    /// <summary>Opens an Npgsql connection for long runs. It needs one round trip for each statement, where psql needs three.</summary>
    public Npgsql.NpgsqlConnection Connect()
    {
        Npgsql.NpgsqlConnection connection = new(ConnectionString);
        connection.Open();
        return connection;
    }

    private static int FindPort()
    {
        using Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return ((IPEndPoint)socket.LocalEndPoint!).Port;
    }

    /// <summary>Runs a program to its end. Under root it runs as the user postgres, because PostgreSQL refuses to run as root.</summary>
    private static void Run(string program, params string[] arguments)
    {
        ProcessStartInfo start = IsRoot && program.StartsWith('/')
            ? new("runuser", ["-u", "postgres", "--", program, .. arguments])
            : new(program, arguments);
        start.RedirectStandardOutput = true;
        start.WorkingDirectory = Path.GetTempPath();
        using Process process = Process.Start(start)!;

        // A server that keeps running inherits the pipe, so reading the output to its end would block forever.
        process.OutputDataReceived += static (_, _) => { };
        process.BeginOutputReadLine();
        if (!process.WaitForExit(TimeSpan.FromMinutes(1)))
            throw new TimeoutException($"{program} did not end.");
        process.CancelOutputRead();
        if (process.ExitCode != 0)
            throw new InvalidOperationException($"{program} {string.Join(' ', arguments)} ended with {process.ExitCode}.");
    }

    /// <summary>Runs a statement and formats its result as <see cref="SqlAnswers"/> does.</summary>
    public string Answer(string statement)
    {
        string columns = Ask($"{statement}\n\\gdesc");
        if (columns.StartsWith("ERROR", StringComparison.Ordinal))
            return Shorten(columns);
        string rows = Ask($"{statement}\n;\n\\echo count :ROW_COUNT");
        if (rows.Contains("ERROR:", StringComparison.Ordinal))
            return Shorten(rows[rows.IndexOf("ERROR:", StringComparison.Ordinal)..]);
        int last = rows.LastIndexOf("count ", StringComparison.Ordinal);
        string count = rows[(last + 6)..];
        if (columns.StartsWith("The command has no result", StringComparison.Ordinal))
        {
            string word = statement.TrimStart().Split(' ', '\n')[0].ToLowerInvariant();
            return word is "insert" or "update" or "delete" or "with" or "merge" or "move" or "execute" ? $"{count} rows" : "done";
        }

        string header = string.Join('|', columns.Split('\n').Select(static line => line.Replace('|', ' ')));
        return last == 0 ? header : $"{header}\n{rows[..(last - 1)]}";
    }

    private string Shorten(string error) => _tellsDetails
        ? Definitions.DefinitionAnswers.FromVerbose(error)
        : $"ERROR {error.Split('\n')[0]["ERROR:".Length..].Trim()}";

    private string Ask(string input)
    {
        string end = $"<end {++_number}>";
        _client.StandardInput.Write($"{input}\n\\echo '{end}'\n");
        _client.StandardInput.Flush();
        List<string> output = [];
        while (_client.StandardOutput.ReadLine() is { } line && line != end)
            output.Add(line);
        return string.Join('\n', output);
    }

    public void Dispose()
    {
        _client.StandardInput.Close();
        _client.WaitForExit(TimeSpan.FromSeconds(10));
        _client.Dispose();
        Run(Path.Combine(_binaries, "pg_ctl"), "-D", Path.Combine(_folder, "data"), "-m", "immediate", "-w", "stop");
        Directory.Delete(_folder, recursive: true);
    }
}

using System.Diagnostics;

namespace ShardForge.Tests.Clients;

/// <summary>A ShardForge or PostgreSQL server on a loopback port, with a role and a database named <c>shardforge</c>.</summary>
internal sealed record Server(int Port)
{
    public const string Password = "correct-horse";

    public string ConnectionString => $"Host=127.0.0.1;Port={Port};Username=shardforge;Password={Password};Database=shardforge;"
        + "Timeout=60;Command Timeout=120;Include Error Detail=true";

    /// <summary>Runs a client in the folder of the scripts; libpq's variables name the server.</summary>
    /// <returns>Its output and errors, in the order in which it wrote them.</returns>
    public async Task<string> RunAsync(params string[] command)
    {
        ProcessStartInfo start = new("/bin/sh", ["-c", "exec \"$@\" 2>&1", "sh", .. command])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            WorkingDirectory = Path.Combine(AppContext.BaseDirectory, "Scripts"),
        };
        foreach (string name in start.Environment.Keys.Where(static name => name.StartsWith("PG", StringComparison.Ordinal)).ToArray())
            start.Environment.Remove(name);
        start.Environment["PGHOST"] = "127.0.0.1";
        start.Environment["PGPORT"] = $"{Port}";
        start.Environment["PGUSER"] = start.Environment["PGDATABASE"] = "shardforge";
        start.Environment["PGPASSWORD"] = Password;
        start.Environment["LC_ALL"] = "C.UTF-8";
        using Process process = Process.Start(start)!;
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(3));
        await using CancellationTokenRegistration ending = limit.Token.Register(process.Kill);
        string output = await process.StandardOutput.ReadToEndAsync();
        await process.WaitForExitAsync();
        Assert.That(process.ExitCode, Is.Zero, output);
        return output;
    }
}

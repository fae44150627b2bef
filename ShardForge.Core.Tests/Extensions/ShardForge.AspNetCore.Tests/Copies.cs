using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.AspNetCore;

/// <summary>Three processes of <see cref="Site"/>, each with its own home and content root, so they share only their cluster.</summary>
internal sealed class Copies : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("copies-");
    private readonly int[] _ports = FreePorts.Find(6);
    private readonly string _secret = Guid.NewGuid().ToString();
    private readonly Process?[] _processes = new Process?[3];

    public HttpClient Http { get; } = new(new SocketsHttpHandler { UseProxy = false, UseCookies = false });

    public static async Task UntilAsync(Func<Task<bool>> holds)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(2));
        while (!await holds())
            await Task.Delay(50, limit.Token);
    }

    public string UrlOf(int copy, string path) => $"http://127.0.0.1:{_ports[copy]}{path}";

    public Task<string> GetAsync(int copy, string path) => Http.GetStringAsync(UrlOf(copy, path));

    /// <summary>Starts the copies that do not run, and waits until any of them may be killed.</summary>
    public async Task StartAsync()
    {
        for (int copy = 0; copy < _processes.Length; copy++)
            _processes[copy] ??= Start(copy);
        await UntilAsync(async () => (await Task.WhenAll(Enumerable.Range(0, 3).Select(IsHealthyAsync))).All(static each => each));
    }

    public void Kill(int copy)
    {
        using Process? process = Interlocked.Exchange(ref _processes[copy], null);
        process?.Kill();
        process?.WaitForExit();
    }

    public void Dispose()
    {
        for (int copy = 0; copy < _processes.Length; copy++)
            Kill(copy);
        Http.Dispose();
        _folder.Delete(recursive: true);
    }

    private Process Start(int copy)
    {
        string home = _folder.CreateSubdirectory($"n{copy}").FullName;
        Process process = Process.Start(new ProcessStartInfo("dotnet", [typeof(Site).Assembly.Location, $"--Urls={UrlOf(copy, "")}"])
        {
            WorkingDirectory = home,
            UseShellExecute = false,
            RedirectStandardOutput = true,
            Environment =
            {
                ["HOME"] = home,
                ["Logging__LogLevel__Default"] = "Error",
                ["ConnectionStrings__app"] = "Username=app;Database=app",
                ["ShardForge__NodeId"] = $"n{copy}",
                ["ShardForge__DataDirectory"] = "data",
                ["ShardForge__SocketDirectory"] = Path.Combine(_folder.FullName, "socket"),
                ["ShardForge__ClusterSecret"] = _secret,
                ["ShardForge__StorageNodes"] = string.Join(", ", Enumerable.Range(0, 3).Select(n => $"n{n}=127.0.0.1:{_ports[3 + n]}")),
            },
        })!;
        process.OutputDataReceived += (_, line) => TestContext.Progress.WriteLine($"n{copy}: {line.Data}");
        process.BeginOutputReadLine();
        return process;
    }

    private async Task<bool> IsHealthyAsync(int copy)
    {
        Assert.That(_processes[copy]!.HasExited, Is.False, $"n{copy} has ended");
        try
        {
            return await GetAsync(copy, "/ready") == "Healthy";
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}

using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Shop;

/// <summary>
/// A container as a process on this machine. Its host name becomes its NodeId, DNS names become loopback ports, and its root a folder.
/// </summary>
internal sealed class Pod(Container container, string folder, Dictionary<string, string> addresses) : IDisposable
{
    private static readonly string s_secret = Guid.NewGuid().ToString();

    private Process? _process;

    /// <summary>The arguments of <c>dotnet</c> for a program that may load the assemblies of these tests.</summary>
    public static string[] Exec { get; } =
        ["exec", "--depsfile", "ShardForge.Shop.Tests.deps.json", "--runtimeconfig", "Shop.runtimeconfig.json"];

    public HttpClient Http { get; } = new(new SocketsHttpHandler { UseProxy = false })
    {
        BaseAddress = new Uri($"http://127.0.0.1:{FreePorts.Find(1)[0]}"),
    };

    public string[] Arguments { get; init; } = [];

    public ConcurrentQueue<string> Log { get; } = new();

    public bool HasDataOnlyOnItsVolume => container.Volume is null ? !Directory.Exists(Root) : Directory.Exists(Root + container.Volume);

    private string Root => Path.Combine(folder, container.HostName);

    public static async Task UntilAsync(Func<Task<bool>> holds)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(3));
        while (!await holds())
            await Task.Delay(250, limit.Token);
    }

    public async Task StartAsync(bool isSecondRelease = false)
    {
        ProcessStartInfo start = new("dotnet",
            [.. Exec, "Shop.dll", $"--Urls={Http.BaseAddress}", "--Logging:Console:FormatterName=systemd", .. Arguments])
        {
            WorkingDirectory = AppContext.BaseDirectory,
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment = { ["ShardForge__NodeId"] = container.HostName, ["DOTNET_TieredPGO"] = "0" },
        };
        if (isSecondRelease)
            start.Environment["ASPNETCORE_HOSTINGSTARTUPASSEMBLIES"] = typeof(SecondRelease).Assembly.GetName().Name;
        string secrets = Directory.CreateDirectory($"{Root}-secrets").FullName;
        foreach (string file in container.Secrets.Select(Path.GetFileName).OfType<string>())
            await File.WriteAllTextAsync(Path.Combine(secrets, file), ShopCertificates.Files[file]);
        foreach ((string name, string value) in container.Environment)
        {
            start.Environment[name] = value is [] or ['$', ..] ? s_secret
                : container.Secrets.Contains(value) ? Path.Combine(secrets, Path.GetFileName(value))
                : value[0] == '/' ? Root + value
                : name == "ShardForge__StorageNodes" ? string.Join(", ", value.Split(", ").Select(entry => addresses[entry.Split(':')[0]]))
                : value;
        }

        _process?.Dispose();
        _process = Process.Start(start)!;
        _process.OutputDataReceived += (_, line) => Log.Enqueue($"{line.Data}");
        _process.ErrorDataReceived += (_, line) => Log.Enqueue($"{line.Data}");
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
        foreach (string probe in container.Probes)
            await UntilAsync(() => PassesAsync(probe));
    }

    public async Task StopAsync()
    {
        using Process signal = Process.Start("sh", ["-c", $"kill -TERM {_process!.Id}"]);
        await _process.WaitForExitAsync().WaitAsync(TimeSpan.FromMinutes(2));
        Assert.That(_process.ExitCode, Is.Zero);
    }

    public void Dispose()
    {
        _process?.Kill();
        _process?.WaitForExit();
        _process?.Dispose();
        Http.Dispose();
        TestContext.Out.WriteLine($"---- {container.HostName}\n{string.Join('\n', Log)}");
    }

    private async Task<bool> PassesAsync(string probe)
    {
        Assert.That(_process!.HasExited, Is.False, container.HostName);
        try
        {
            return (await Http.GetAsync(probe)).IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}

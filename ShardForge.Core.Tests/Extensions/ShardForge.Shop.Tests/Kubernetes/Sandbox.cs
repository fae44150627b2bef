using System.Diagnostics;
using System.Runtime.InteropServices;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>A container: the sample as a process with its own host name, volumes, <c>/tmp</c> and DNS, which bubblewrap gives it.</summary>
internal sealed class Sandbox : IDisposable
{
    /// <summary>The image of <see cref="SecondRelease"/>. Any other is the sample as it is.</summary>
    public const string SecondImage = "shop:2";

    private readonly Process _wrapper;
    private readonly TaskCompletionSource<string> _processId = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private Sandbox(ProcessStartInfo start, Action<string?> log)
    {
        _wrapper = Process.Start(start)!;
        _wrapper.OutputDataReceived += (_, line) =>
        {
            if (line.Data is not null && !_processId.TrySetResult(line.Data))
                log(line.Data);
        };
        _wrapper.ErrorDataReceived += (_, line) => log(line.Data);
        _wrapper.BeginOutputReadLine();
        _wrapper.BeginErrorReadLine();
        Exited = WaitAsync();
    }

    /// <summary>Completes with the exit code.</summary>
    public Task<int> Exited { get; }

    public static Sandbox Start(
        Kubelet kubelet, string hostName, string image, Dictionary<string, string> volumes, Dictionary<string, string> variables)
    {
        string dotnet = Path.GetFullPath(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), "..", "..", ".."));
        ProcessStartInfo start = new(Path.Combine(kubelet.Programs, "bwrap"),
        [
            "--unshare-uts", "--hostname", hostName, "--dev", "/dev", "--tmpfs", "/tmp", "--bind", "/proc", "/proc",
            .. ((string[])["/usr", "/bin", "/lib", "/lib64", "/etc", "/sys"])
                .SelectMany(static path => (string[])["--ro-bind-try", path, path]),
            "--ro-bind", kubelet.HostsFile, "/etc/hosts", "--ro-bind", kubelet.ResolverFile, "/etc/nsswitch.conf",
            "--ro-bind", dotnet, "/dotnet", "--ro-bind", AppContext.BaseDirectory, "/app", "--chdir", "/app",
            .. volumes.SelectMany(static volume => (string[])["--bind", volume.Value, volume.Key]),
            // Bubblewrap passes no signal on, so the first line of the output is the id of the process to send it to.
            "sh", "-c", "echo $$; exec /dotnet/dotnet \"$@\"", "sh", .. Pod.Exec, "Shop.dll", "--Logging:Console:FormatterName=systemd",
        ])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment = { ["HOME"] = "/tmp", ["TMPDIR"] = "/tmp", ["DOTNET_TieredPGO"] = "0" },
        };
        if (image == SecondImage)
            start.Environment["ASPNETCORE_HOSTINGSTARTUPASSEMBLIES"] = typeof(SecondRelease).Assembly.GetName().Name;
        foreach ((string name, string value) in variables)
            start.Environment[name] = value;
        return new Sandbox(start, line => kubelet.Write(hostName, line));
    }

    /// <summary>Sends SIGTERM.</summary>
    public async Task SignalAsync()
    {
        if (await Task.WhenAny(Exited, _processId.Task) == Exited)
            return;
        using Process signal = Process.Start("sh", ["-c", $"kill -TERM {await _processId.Task}"]);
        await signal.WaitForExitAsync();
    }

    public Task KillAsync()
    {
        _wrapper.Kill(entireProcessTree: true);
        return Exited;
    }

    public void Dispose()
    {
        _wrapper.Kill(entireProcessTree: true);
        _wrapper.WaitForExit();
        _wrapper.Dispose();
    }

    private async Task<int> WaitAsync()
    {
        await _wrapper.WaitForExitAsync();
        return _wrapper.ExitCode;
    }
}

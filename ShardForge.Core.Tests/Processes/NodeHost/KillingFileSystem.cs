using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Tests.Processes;

/// <summary>Real files, on which the process sends itself SIGKILL before a chosen change. Changes of the node log do not count.</summary>
internal sealed class KillingFileSystem : IFileSystem
{
    private readonly PhysicalFileSystem _real = PhysicalFileSystem.Instance;
    private int _left = int.MaxValue;

    public void KillBefore(int step) => Volatile.Write(ref _left, step);

    public IFile Open(string path, FileOpenMode mode)
    {
        if (mode == FileOpenMode.Read || IsOfLog(path))
            return _real.Open(path, mode);
        return new KillingFile(this, Step(path).Open(path, mode));
    }

    public bool FileExists(string path) => _real.FileExists(path);

    public bool DirectoryExists(string path) => _real.DirectoryExists(path);

    public void CreateDirectory(string path) => Step(path).CreateDirectory(path);

    public IReadOnlyList<string> ListFiles(string path) => _real.ListFiles(path);

    public IReadOnlyList<string> ListDirectories(string path) => _real.ListDirectories(path);

    public void Rename(string path, string newPath) => Step(path).Rename(path, newPath);

    public void RenameDirectory(string path, string newPath) => Step(path).RenameDirectory(path, newPath);

    public void HardLink(string path, string newPath) => Step(newPath).HardLink(path, newPath);

    public void Delete(string path) => Step(path).Delete(path);

    public void DeleteDirectory(string path) => Step(path).DeleteDirectory(path);

    // A killed process leaves the same files before and after an fsync, so that is no step.
    public void FlushDirectory(string path) => _real.FlushDirectory(path);

    public IDisposable? TryLock(string path) => _real.TryLock(path);

    public long GetFreeBytes(string path) => _real.GetFreeBytes(path);

    private static bool IsOfLog(string path) => Path.GetFileName(Path.GetDirectoryName(path)) == "log";

    private PhysicalFileSystem Step(string path, [System.Runtime.CompilerServices.CallerMemberName] string change = "")
    {
        if (IsOfLog(path) || Interlocked.Decrement(ref _left) > 0)
            return _real;
        Console.Out.Write($"killed before {change} {path} .\n");
        using Process self = Process.GetCurrentProcess();
        self.Kill();
        Thread.Sleep(Timeout.Infinite);
        throw new UnreachableException();
    }

    private sealed class KillingFile(KillingFileSystem files, IFile real) : IFile
    {
        public string Path => real.Path;

        public long Length => real.Length;

        public int Read(Span<byte> buffer, long offset) => real.Read(buffer, offset);

        public void Write(ReadOnlySpan<byte> bytes, long offset)
        {
            files.Step(Path);
            real.Write(bytes, offset);
        }

        public void SetLength(long bytes) => real.SetLength(bytes);

        public void Preallocate(long bytes) => real.Preallocate(bytes);

        public void Flush() => real.Flush();

        public IMappedRegion Map(long bytes) => real.Map(bytes);

        public void Dispose() => real.Dispose();
    }
}

using System.Runtime;

namespace ShardForge.Benchmarks;

/// <summary>The JIT compiler optimizes hot code in the background, and falls far behind while a benchmark uses every CPU.</summary>
internal static class Compiler
{
    private const int LooksMax = 60, QuietMethodsMax = 4;

    /// <summary>Waits until the JIT compiler has compiled the methods that have become hot.</summary>
    public static async Task WaitAsync()
    {
        for (int i = 0; i < LooksMax; i++)
        {
            long before = JitInfo.GetCompiledMethodCount();
            await Task.Delay(300);
            if (JitInfo.GetCompiledMethodCount() - before <= QuietMethodsMax)
                return;
        }
    }
}

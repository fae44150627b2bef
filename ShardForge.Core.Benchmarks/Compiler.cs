using System.Runtime;

namespace ShardForge.Benchmarks;

/// <summary>The just-in-time compiler works behind the callers, and falls far behind where they take every processor.</summary>
internal static class Compiler
{
    private const int LooksMax = 60, QuietMethodsMax = 4;

    /// <summary>Waits until it has compiled what has become hot so far.</summary>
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

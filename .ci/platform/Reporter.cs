using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;

namespace ShardForge.Platforms;

/// <summary>Prints each failure, and the time of each fixture.</summary>
internal sealed class Reporter(TextWriter output) : ITestListener
{
    public void TestFinished(ITestResult result)
    {
        if (result.Test is TestFixture)
            output.WriteLine($"{result.Duration,6:N1} s {result.PassCount,4} passed  {result.FullName}");
        else if (!result.Test.IsSuite && result.ResultState.Status == TestStatus.Failed)
            output.WriteLine($"FAILED {result.FullName}\n{result.Message}\n{result.StackTrace}\n{result.Output}");
    }

    public void TestStarted(ITest test)
    {
    }

    public void TestOutput(TestOutput output)
    {
    }

    public void SendMessage(TestMessage message)
    {
    }
}

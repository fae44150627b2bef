// Runs the core tests outside the category Slow whose full names match the first regular expression and not the second.
// `dotnet test` cannot do that here, because only a runtime is available for the other platforms, and no SDK.
using System.Reflection;
using System.Runtime.InteropServices;
using System.Security;
using NUnit.Framework.Api;
using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;
using ShardForge.Platforms;

Console.WriteLine($"{RuntimeInformation.RuntimeIdentifier}, {RuntimeInformation.OSDescription}");
if (OperatingSystem.IsWindows())
    WineFrames.ForgetAtEachException();
string left = args.Length > 1 ? $"<not>{Named(args[1])}</not>" : "";
List<ITestResult> results = [];
foreach (string file in Directory.GetFiles(AppContext.BaseDirectory, "ShardForge.Core*.Tests.dll"))
{
    NUnitTestAssemblyRunner runner = new(new DefaultTestAssemblyBuilder());
    runner.Load(Assembly.Load(Path.GetFileNameWithoutExtension(file)), new Dictionary<string, object>(StringComparer.Ordinal));
    results.Add(runner.Run(
        new Reporter(Console.Out), TestFilter.FromXml($"<filter>{Named(args[0])}{left}<not><cat>Slow</cat></not></filter>")));
}

(int passed, int failed) = (results.Sum(static each => each.PassCount), results.Sum(static each => each.FailCount));
Console.WriteLine($"{passed} passed, {failed} failed and {results.Sum(static each => each.SkipCount)} skipped.");
return failed == 0 && passed > 0 ? 0 : 1;

static string Named(string pattern) => $"<test re=\"1\">{SecurityElement.Escape(pattern)}</test>";

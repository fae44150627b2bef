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
NUnitTestAssemblyRunner runner = new(new DefaultTestAssemblyBuilder());
runner.Load(Assembly.Load("ShardForge.Core.Tests"), new Dictionary<string, object>(StringComparer.Ordinal));
string left = args.Length > 1 ? $"<not>{Named(args[1])}</not>" : "";
ITestResult result = runner.Run(
    new Reporter(Console.Out), TestFilter.FromXml($"<filter>{Named(args[0])}{left}<not><cat>Slow</cat></not></filter>"));
Console.WriteLine($"{result.PassCount} passed, {result.FailCount} failed and {result.SkipCount} skipped in {result.Duration:N0} s.");
return result is { FailCount: 0, PassCount: > 0 } ? 0 : 1;

static string Named(string pattern) => $"<test re=\"1\">{SecurityElement.Escape(pattern)}</test>";

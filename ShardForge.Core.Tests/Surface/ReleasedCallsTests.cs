using System.Reflection;
using System.Runtime.CompilerServices;
using ShardForge.Tests.Architecture;

namespace ShardForge.Tests.Surface;

/// <summary>
/// A program of the first release must mean the same after an update. <see cref="ReleasedCalls"/> shows that it compiles, and this class
/// checks which members its calls bind to.
/// </summary>
public sealed class ReleasedCallsTests
{
    [Test]
    public void No_call_of_a_released_program_binds_to_a_later_overload()
    {
        const BindingFlags All = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static | BindingFlags.DeclaredOnly;
        HashSet<string> released = [.. Library.ProjectFiles.Select(Path.GetDirectoryName)
            .SelectMany(static folder => Directory.GetFiles(folder!, "PublicAPI.Shipped.txt")).SelectMany(File.ReadLines)];
        HashSet<string> later = [];
        int calls = 0;
        Queue<Type> types = new([typeof(ReleasedCalls)]);
        while (types.TryDequeue(out Type? type))
        {
            foreach (Type nested in type.GetNestedTypes(All))
                types.Enqueue(nested);
            foreach (MethodBase method in type.GetMethods(All))
            {
                foreach (MethodBase called in LayerTests.MembersIn(method, method.GetMethodBody()?.GetILAsByteArray() ?? []).OfType<MethodBase>())
                {
                    if (!Library.Contains(called.DeclaringType!))
                        continue;
                    calls++;
                    if (!released.Contains(called.DeclaringType!.FullName!) && !called.DeclaringType.IsNested
                        || called.GetCustomAttribute<OverloadResolutionPriorityAttribute>() is { Priority: < 0 })
                        later.Add($"{called.DeclaringType.Name}: {called}");
                }
            }
        }

        Assert.That(calls, Is.GreaterThan(100));
        Assert.That(later, Is.Empty);
    }
}

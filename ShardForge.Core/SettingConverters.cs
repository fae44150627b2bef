using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge;

/// <summary>
/// Lets <c>configuration.Get&lt;ShardForgeConfig&gt;()</c> and <c>services.Configure&lt;ShardForgeConfig&gt;(section)</c> bind addresses,
/// partition rules and storage engines.
/// </summary>
/// <remarks>
/// The configuration binder silently skips a value whose type has no <see cref="TypeDescriptor"/> converter, and a node that lost its
/// addresses that way would start as a separate database. So converters for runtime types are registered here, process-wide, unless the
/// application has its own. They only convert from strings, so serializers that look for a converter to string are not affected.
/// </remarks>
internal static class SettingConverters
{
    private static readonly Lock s_gate = new();
    private static volatile bool s_isRegistered;

    /// <summary>
    /// Registers the converters if the configuration binder is loaded. Called for each new <see cref="ShardForgeConfig"/>, so an
    /// application without the binder pays nothing for them.
    /// </summary>
    public static void RegisterForBinder()
    {
        if (s_isRegistered || !Array.Exists(
            AppDomain.CurrentDomain.GetAssemblies(),
            static assembly => assembly.FullName!.StartsWith("Microsoft.Extensions.Configuration.Binder,", StringComparison.Ordinal)))
            return;

        // TypeDescriptor never releases a type, so a plug-in that registers converters cannot be unloaded. A plug-in registers them only if
        // it is binding right now.
        if (LoadContext.IsCollectible && !IsBinding(Environment.StackTrace))
            return;
        lock (s_gate)
        {
            if (s_isRegistered)
                return;
            // IPEndPoint goes first; otherwise it would appear to have the converter of its base class already.
            Register(typeof(IPEndPoint), typeof(IPEndPointConverter));
            Register(typeof(EndPoint), typeof(EndPointConverter));
            Register(typeof(IReadOnlyList<EndPoint>), typeof(EndPointsConverter));
            Register(typeof(PartitionRule), typeof(PartitionRuleConverter));
            Register(typeof(IStorageEngineFactory), typeof(StorageEngineConverter));
            s_isRegistered = true;
        }
    }

    private static bool IsBinding(string stack) =>
        stack.Contains("ConfigurationBinder.", StringComparison.Ordinal) || stack.Contains("OptionsFactory`1", StringComparison.Ordinal);

    private static void Register([DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.All)] Type type,
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] Type converter)
    {
        if (TypeDescriptor.GetAttributes(type)[typeof(TypeConverterAttribute)] is not TypeConverterAttribute { ConverterTypeName.Length: > 0 })
            TypeDescriptor.AddAttributes(type, new TypeConverterAttribute(converter));
    }

    /// <summary>A converter that parses strings and converts to no other type.</summary>
    private abstract class FromText : TypeConverter
    {
        public override bool CanConvertFrom(ITypeDescriptorContext? context, Type sourceType) => sourceType == typeof(string);

        public override bool CanConvertTo(ITypeDescriptorContext? context, Type? destinationType) => false;

        public override object? ConvertFrom(ITypeDescriptorContext? context, CultureInfo? culture, object value) => Parse((string)value);

        protected abstract object Parse(string text);
    }

    private sealed class EndPointConverter : FromText
    {
        // The configuration binder swallows a converter's exception for an element of a collection (Members, Join), and omits the
        // element.
        protected override object Parse(string text)
        {
            try
            {
                return AddressSetting.Parse(text);
            }
            catch (FormatException error)
            {
                return new UnreadableEndPoint(error.Message);
            }
        }
    }

    private sealed class IPEndPointConverter : FromText
    {
        protected override object Parse(string text) => AddressSetting.ParseIP(text);
    }

    private sealed class EndPointsConverter : FromText
    {
        protected override object Parse(string text) => AddressSetting.ParseList(text);
    }

    private sealed class PartitionRuleConverter : FromText
    {
        protected override object Parse(string text) => PartitionRule.Parse(text);
    }

    private sealed class StorageEngineConverter : FromText
    {
        protected override object Parse(string text) => StorageEngines.Parse(text);
    }
}

/// <summary>
/// A placeholder for a configured address that could not be parsed. Every use reports the parse error, starting with the validation of the
/// settings.
/// </summary>
internal sealed class UnreadableEndPoint(string fault) : EndPoint
{
    public string Fault { get; } = fault;

    public override AddressFamily AddressFamily => throw new FormatException(Fault);

    public override SocketAddress Serialize() => throw new FormatException(Fault);

    public override string ToString() => Fault;
}

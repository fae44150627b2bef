using ShardForge.Storage;

namespace ShardForge.Hosting;

/// <summary>The factory of an engine in another package, whose options can be given in a settings file.</summary>
internal interface IConfigurableEngine
{
    /// <summary>The key of the section <c>StorageEngine</c> that names the engine. The other keys are its options.</summary>
    const string NameKey = "Name";

    /// <summary>Returns a factory with the options in the section <c>StorageEngine</c>.</summary>
    /// <exception cref="ConfigurationException">A key is unknown, or a value is invalid.</exception>
    IStorageEngineFactory With(SettingsReader.Setting section);
}
